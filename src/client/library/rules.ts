/** Lets programs write HTTP rules as the command line does. */
import { AppError, errorText } from "../../domain/core.ts";
import type { HttpRule } from "../../domain/index.ts";

/** @throws AppError invalid_request */
export const toRules = <Rule>(
  rules: readonly (Rule | string)[],
  parse: (text: string) => HttpRule,
): (Rule | HttpRule)[] =>
  rules.map((rule, index) => {
    try {
      return typeof rule === "string" ? parse(rule) : rule;
    } catch (error) {
      throw new AppError("invalid_request", `rule ${index + 1} ${errorText(error)}`);
    }
  });
