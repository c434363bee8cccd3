/** Advice for operators about data folders with a problem. Following it never loses data. */
export const START_STANDALONE =
  "the node then starts alone, with all its records and snapshots, and can join again";

export const ANOTHER_NODE =
  "To make another node of a copied folder, move cluster.json out of it: it starts alone, with all " +
  "its records and snapshots, and joins under a --node-id of its own";
