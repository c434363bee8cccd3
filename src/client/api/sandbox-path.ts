/** The address of a sandbox in the API. */

export const sandboxPath = (id: string, ...more: string[]): string =>
  ["/v1/sandboxes", encodeURIComponent(id), ...more].join("/");

export const templatePath = (id: string, rest = ""): string =>
  `/v1/templates/${encodeURIComponent(id)}${rest}`;

export const networkPath = (name: string): string => `/v1/networks/${encodeURIComponent(name)}`;

export const memberPath = (sandbox: string, network: string): string =>
  `${sandboxPath(sandbox, "networks")}/${encodeURIComponent(network)}`;
