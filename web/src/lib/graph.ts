/** Lays out the lineage graph from left to right.
 *
 * To the left of each node is a lane with one horizontal row for each edge on that side. The labels of an edge are in
 * its row, and edges bend only between the columns, so no line crosses a label.
 */

import { graphlib, layout } from "@dagrejs/dagre";

export const [NODE_WIDTH, NODE_HEIGHT] = [168, 62];
const [LANE_WIDTH, ROW_HEIGHT, MARGIN] = [68, 38, 20];
const COLUMN_WIDTH = LANE_WIDTH + NODE_WIDTH;

export interface Link {
  source: string;
  target: string;
}

export interface Point {
  x: number;
  y: number;
}

/** `x` is the left side of a node, `y` its middle. */
export interface Place extends Point {
  height: number;
}

/** `label` is the right end of the edge's row. */
export interface Route {
  path: string;
  label: Point;
}

/** Returns the places by node, and the routes in the order of `links`. */
export function arrange(ids: string[], links: Link[]) {
  let graph = layOut(ids, links, ({ target }) => target);
  // In a cycle an edge leads to the left. Its row is at its source, which is known only after a first layout.
  const isBackward = ({ source, target }: Link) => graph.node(source).x > graph.node(target).x;
  const rightEnd = (link: Link) => (isBackward(link) ? link.source : link.target);
  if (links.some(isBackward)) graph = layOut(ids, links, rightEnd);

  const places = new Map<string, Place>();
  for (const id of ids) {
    const { x, y, height } = graph.node(id);
    places.set(id, { x: x + COLUMN_WIDTH / 2 - NODE_WIDTH, y, height });
  }
  const approaches = links.map((link) => {
    const start = places.get(isBackward(link) ? link.target : link.source)!;
    // Between its ends, dagre's points alternate between the gaps and the columns that an edge passes.
    const passed = (graph.edge(link.source, link.target).points as Point[])
      .slice(1, -1)
      .filter((_, index) => index % 2)
      .sort((a, b) => a.x - b.x)
      .flatMap(({ x, y }) => [
        { x: x - COLUMN_WIDTH / 2, y },
        { x: x + COLUMN_WIDTH / 2, y },
      ]);
    return { link, points: [{ x: start.x + NODE_WIDTH, y: start.y }, ...passed] };
  });
  const lanes = Map.groupBy(
    approaches.toSorted((a, b) => a.points.at(-1)!.y - b.points.at(-1)!.y),
    ({ link }) => rightEnd(link),
  );
  const routes = approaches.map((approach): Route => {
    const id = rightEnd(approach.link);
    const [{ x, y: middle }, lane] = [places.get(id)!, lanes.get(id)!];
    const y = middle + (lane.indexOf(approach) - (lane.length - 1) / 2) * ROW_HEIGHT;
    const points = [...approach.points, { x: x - LANE_WIDTH, y }, { x, y }];
    return { path: curve(isBackward(approach.link) ? points.reverse() : points), label: { x, y } };
  });
  // The lanes of the first column are always empty.
  const { width, height } = graph.graph();
  return { places, routes, left: LANE_WIDTH, width: width! - LANE_WIDTH, height: height! };
}

function layOut(ids: string[], links: Link[], laneOf: (link: Link) => string) {
  const lanes = Map.groupBy(links, laneOf);
  const outputs = Map.groupBy(links, ({ source }) => source);
  const degree = Math.max(0, ...[...lanes.values(), ...outputs.values()].map(({ length }) => length));
  const graph = new graphlib.Graph().setGraph({
    rankdir: "LR",
    // Many edges of one node need a wider gap to be told apart.
    ranksep: Math.min(Math.max(32, 24 * degree), 240),
    nodesep: 24,
    edgesep: 8,
    marginx: MARGIN,
    marginy: MARGIN,
  });
  for (const id of ids) {
    const rows = lanes.get(id)?.length ?? 0;
    graph.setNode(id, { width: COLUMN_WIDTH, height: Math.max(NODE_HEIGHT, NODE_HEIGHT + (rows - 2) * ROW_HEIGHT) });
  }
  for (const { source, target } of links) graph.setEdge(source, target, {});
  layout(graph);
  return graph;
}

/** Returns a path through the points that is horizontal at each of them. */
const curve = (points: Point[]) =>
  points
    .map(({ x, y }, index) => {
      const previous = points[index - 1];
      return previous ? `C${(previous.x + x) / 2},${previous.y} ${(previous.x + x) / 2},${y} ${x},${y}` : `M${x},${y}`;
    })
    .join("");
