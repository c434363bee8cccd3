/** Reads and changes the parameters of a page's address. Pure. */

export const readParameters = (path: string): URLSearchParams =>
  new URL(path, "http://page").searchParams;

/** Sets the parameters, and removes those whose value is undefined. */
export function withParameters(
  path: string,
  changes: Readonly<Record<string, string | undefined>>,
): string {
  const url = new URL(path, "http://page");
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) url.searchParams.delete(name);
    else url.searchParams.set(name, value);
  }
  return url.pathname + url.search;
}
