/** The address of a sandbox in the API. */

export const sandboxPath = (id: string, ...more: string[]): string =>
  ["/v1/sandboxes", encodeURIComponent(id), ...more].join("/");
