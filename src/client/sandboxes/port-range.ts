/** Reads `PORT` or `FIRST-LAST`. The list is empty for any other text. */
export function listPorts(text: string): number[] {
  const [, from = "0", to = from] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (first < 1 || first > last || last > 65_535) return [];
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
}
