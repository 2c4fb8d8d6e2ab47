/** What all charts share: a uPlot that follows the width of its container and the theme. */

import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";

/** A canvas cannot use CSS variables, so the style sheet passes the theme's colours as properties of the container. */
export function plotStyle(container: HTMLElement) {
  const style = getComputedStyle(container);
  return {
    line: () => style.color,
    fill: () => style.caretColor,
    axis: { stroke: () => style.outlineColor, font: `11px ${style.fontFamily}`, ticks: { show: false } },
    grid: { stroke: () => style.borderTopColor, width: 1 },
  };
}

/** Creates the plot again when a dependency changes. Give `container` to an element with the class `chart`. */
export function usePlot(
  optionsFor: (container: HTMLElement) => Omit<uPlot.Options, "width" | "height">,
  data: uPlot.AlignedData,
  dependencies: unknown[],
) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  useLayoutEffect(() => {
    const element = container.current!;
    const size = () => ({ width: element.clientWidth, height: element.clientHeight });
    const chart = (plot.current = new uPlot({ ...size(), ...optionsFor(element) }, data, element));
    const redraw = () => chart.redraw(false);
    const sizes = new ResizeObserver(() => chart.setSize(size()));
    sizes.observe(element);
    const chosenTheme = new MutationObserver(redraw);
    chosenTheme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    const systemTheme = matchMedia("(prefers-color-scheme: dark)");
    systemTheme.addEventListener("change", redraw);
    return () => {
      sizes.disconnect();
      chosenTheme.disconnect();
      systemTheme.removeEventListener("change", redraw);
      chart.destroy();
    };
  }, dependencies);
  useLayoutEffect(() => plot.current!.setData(data), [data]);
  return { container, plot };
}
