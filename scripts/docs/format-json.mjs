// Prints JSON with each short value on one line. In deep schemas, indentation would otherwise take
// over a third of the file.
const MAX_INLINE_LENGTH = 160;

export function formatJson(value, indent = "") {
  const inline = JSON.stringify(value);
  if (typeof value !== "object" || inline.length <= MAX_INLINE_LENGTH) return inline;
  const inner = `${indent} `;
  const toLabel = (key) => (Array.isArray(value) ? "" : `${JSON.stringify(key)}: `);
  const lines = Object.entries(JSON.parse(inline)).map(
    ([key, item]) => inner + toLabel(key) + formatJson(item, inner),
  );
  return `${inline[0]}\n${lines.join(",\n")}\n${indent}${inline.at(-1)}`;
}
