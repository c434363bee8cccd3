/** Recognizes the errors with which a daemon of 0.3.0 refuses this release's requests. */
import { AppError } from "../../domain/core.ts";

const NEW_FIELD = /: \/(mounts|owner|purpose|default_network|if_unused) is not a known field/;

/** Puts the advice into the message, because docker's clients and MCP show no hints. */
export function withUpgradeAdvice(error: AppError): AppError {
  const [, field] = NEW_FIELD.exec(error.message) ?? [];
  if (field === undefined) return error;
  const what = `the daemon does not know the field ${field}`;
  return new AppError(error.code, `${what}: if it runs 0.3.0, upgrade the daemon`);
}
