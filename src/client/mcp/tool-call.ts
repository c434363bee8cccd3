/** Runs one call of a tool: reports its progress, and turns its result or error into MCP's form. */
import type { CallToolResult, ContentBlock, ServerContext } from "@modelcontextprotocol/server";
import type { z } from "zod";
import {
  type Clock,
  errorText,
  isAppError,
  renameFields,
  formatProblems,
  toFieldProblem,
} from "../../domain/index.ts";
import { plain } from "../api/plain-text.ts";

const PROGRESS_MS = 2_000;

export interface ToolCall {
  readonly signal: AbortSignal;
  /** Sets the text of the next reports of progress. */
  readonly report: (message: string) => void;
  /** Adds to the content, without changing the result that programs read. */
  readonly attach: (block: ContentBlock) => void;
}

function findAdvice(error: unknown): string | undefined {
  if (isAppError(error, "sandbox_not_found")) return "list_sandboxes shows those that exist";
  // Other hints name options of commands, which the tools lack.
  if (isAppError(error, "daemon_unreachable") && typeof error.meta.hint === "string")
    return `for the user: ${error.meta.hint}`;
  return undefined;
}

/** The other fields of the API have the names of the tools' arguments. */
const ARGUMENTS = {
  egress: "",
  main: "",
  template_id: "image",
  source_image_ref: "image",
  display_name: "name",
};

/** Words an error for an agent, which knows the tools, and neither the API nor the commands. */
const toToolError = (error: unknown): string =>
  [errorText(renameFields(error, ARGUMENTS)), findAdvice(error) ?? []].flat().join("; ");

/** The SDK reports a schema's issues as they are, so this gives them the product's wording. */
export function withPlainIssues(schema: z.ZodType): Pick<z.ZodType, "~standard"> {
  const validate = (input: unknown) => {
    const { data, error } = schema.safeParse(input);
    if (error === undefined) return { value: data };
    return { issues: [{ message: formatProblems(error.issues.map(toFieldProblem)) }] };
  };
  return { "~standard": { ...schema["~standard"], validate } };
}

export async function runToolCall(
  clock: Clock,
  { signal, notify, _meta }: ServerContext["mcpReq"],
  run: (call: ToolCall) => Promise<Record<string, unknown>>,
): Promise<CallToolResult> {
  const progressToken = _meta?.progressToken;
  const attached: ContentBlock[] = [];
  let message = "";
  let timer: { cancel(): void } | undefined;
  // Also without news, because clients restart their time limit at each report.
  const reportAt = (token: string | number, elapsedMs: number) => {
    timer = clock.after(PROGRESS_MS, () => {
      const params = {
        progressToken: token,
        progress: elapsedMs / 1_000,
        message: plain(message) || undefined,
      };
      if (!signal.aborted)
        notify({ method: "notifications/progress", params }).catch(() => undefined);
      reportAt(token, elapsedMs + PROGRESS_MS);
    });
  };
  if (progressToken !== undefined) reportAt(progressToken, PROGRESS_MS);
  try {
    const result = await run({
      signal,
      report: (text) => (message = text || message),
      attach: (block) => attached.push(block),
    });
    const text = JSON.stringify(result);
    return { content: [{ type: "text", text }, ...attached], structuredContent: result };
  } catch (error) {
    return { content: [{ type: "text", text: toToolError(error) }, ...attached], isError: true };
  } finally {
    timer?.cancel();
  }
}
