/** What `doctor` says about the keys that encrypt secrets. */
import type { Finding } from "./finding.ts";

export interface SecretKeyStatus {
  readonly keyId: string;
  /** The number of secrets that it encrypts. */
  readonly count: number;
  /**
   * `rewritten`: its file was missing, and this node's memory or another member had the key.
   * `unknown`: only a member that does not respond may have it.
   */
  readonly state: "present" | "rewritten" | "unknown" | "lost";
}

export const secretKeyFindings = (keys: readonly SecretKeyStatus[]): Finding[] =>
  keys.map(({ keyId, count, state }) => {
    const check = "key of secrets";
    const file = `secret-keys/${keyId}`;
    if (state === "present")
      return { check, result: "ok", detail: `${file}; no backup has it, so keep a copy apart` };
    if (state === "rewritten") {
      const detail = `${file} was missing or damaged on this node, and has been written again`;
      return { check, result: "warn", detail, fix: "keep a copy apart: no backup has that file" };
    }
    const nobody = state === "lost" ? "no node" : "no node that responds";
    return {
      check,
      result: "fail",
      detail: `${nobody} has ${file}, so ${count} of the secrets cannot be used`,
      fix: "copy that file into the data folder of any node, or set the values again with `secret update`",
    };
  });
