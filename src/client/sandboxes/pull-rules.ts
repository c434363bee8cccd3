/** An image's name could carry data to any host, so a server's policy also binds its pulls. */
import { type PullRules, withoutFields } from "../../domain/index.ts";
import type { SandboxPolicy } from "./policy.ts";

export const toPullRules = (policy: SandboxPolicy): PullRules => ({
  allow_out: policy.allowOut?.slice(),
  http: policy.rules?.map((rule) => withoutFields(rule, "name", "headers", "hidden_values")),
});
