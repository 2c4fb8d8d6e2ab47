const CONSUMER = {
  position: "Committed",
  lag: "Lag (offsets)",
  state: "committed offsets",
  reset: "auto.offset.reset",
};
const SHARE = {
  position: "Start offset",
  lag: "Backlog (offsets)",
  state: "start offsets and acknowledgements",
  reset: "share.auto.offset.reset",
};

/** Returns the words for the progress of a type of group. */
export const termsOf = (type: string) => (type === "share" ? SHARE : CONSUMER);
