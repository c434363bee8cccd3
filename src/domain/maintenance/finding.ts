/** The result of one check of `doctor`. */
export interface Finding {
  readonly check: string;
  readonly result: "ok" | "warn" | "fail";
  readonly detail: string;
  /** How to fix it. */
  readonly fix?: string;
}
