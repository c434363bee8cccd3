/** Runs one call of a tool: reports its progress, and turns its result or error into MCP's form. */
import type { CallToolResult, ContentBlock, ServerContext } from "@modelcontextprotocol/server";
import type { Clock } from "../../domain/index.ts";
import { plain } from "../api/plain-text.ts";
import { toToolError } from "./tool-errors.ts";

const PROGRESS_MS = 2_000;

export interface ToolCall {
  readonly signal: AbortSignal;
  /** Sets the text of the next reports of progress. */
  readonly report: (message: string) => void;
  /** Adds to the content, without changing the result that programs read. */
  readonly attach: (block: ContentBlock) => void;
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
