// Prints rows of the bench: a measurement, its reference and its target.
export const median = (values) => {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
};

/**
 * @typedef {object} Row
 * @property {string} name
 * @property {string} ours
 * @property {string} [reference]
 * @property {string | number} ratio
 * @property {string} target
 * @property {boolean} met
 */

/** @param {Row} row */
export function printRow(row) {
  const reference = row.reference === undefined ? "" : ` against ${row.reference}`;
  const verdict = row.met ? "met" : "NOT MET";
  console.log(
    `${row.name}\n  ${row.ours}${reference}: ${row.ratio} (target ${row.target}: ${verdict})`,
  );
  return row;
}
