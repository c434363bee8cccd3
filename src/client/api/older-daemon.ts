/** Recognizes the errors with which a daemon of 0.3.0 refuses this release's requests. */
import { AppError } from "../../domain/core.ts";

const NEW_FIELD =
  /: \/(mounts|owner|purpose|default_network|if_unused|with_sandboxes|rules|delete_after_s|expire_after_s|step_network|step_rules) is not a known field/;
const NEW_ROUTE =
  /^\/v1\/(sandboxes\/[^/]+\/(egress\/\w+|lease)|secrets\/[^/]+\/sandboxes) does not exist$/;

/** Puts the advice into the message, because docker's clients and MCP show no hints. */
export function withUpgradeAdvice(error: AppError): AppError {
  // The message names only the first problem, which may follow from the unknown field.
  const problems = (error.meta.errors ?? []).map(({ pointer, detail }) => `: ${pointer} ${detail}`);
  const [, field] = NEW_FIELD.exec([error.message, ...problems].join("\n")) ?? [];
  if (field === undefined && !NEW_ROUTE.test(error.message)) return error;
  const what = `the daemon does not know ${field === undefined ? "this request" : `the field ${field}`}`;
  return new AppError(error.code, `${what}: if it runs 0.3.0, upgrade the daemon`);
}
