/** Gives the names by which people know what a record mentions by its id. */
export interface Names {
  /** Returns the id if the sandbox has no name, is unknown, or is hidden from the visitor. */
  readonly sandbox: (id: string) => string;
  /** Like `sandbox`, for a template or snapshot. */
  readonly template: (id: string) => string;
}
