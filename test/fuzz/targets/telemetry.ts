/** Trace contexts of callers and members, and the log files that a debug bundle takes in. */
import assert from "node:assert/strict";
import { redactLogLine } from "../../../src/daemon/debug/log-lines.ts";
import { createCleanText } from "../../../src/daemon/debug/texts.ts";
import { openOtlpTracer } from "../../../src/daemon/host/tracing/otlp.ts";
import { REDACTED, traceIdField } from "../../../src/domain/index.ts";
import { recordingLog } from "../../support/http-app.ts";
import { realClock as clock } from "../../support/real-clock.ts";
import { mapValues, shortText, type Target } from "../target.ts";

const SPAN = /^00-[0-9a-f]{32}-[0-9a-f]{16}-0[01]$/;
const IDS = `${"ab".repeat(16)}-${"cd".repeat(8)}`;

export const traces: Target = () => {
  // No span is recorded, so nothing is sent.
  const target = { url: new URL("http://a.test/v1/traces"), protocol: "http/json" } as const;
  const deps = { nodeId: "a", version: "1", clock, log: recordingLog([]) };
  const tracer = openOtlpTracer(target, deps);
  return {
    traceparent: shortText(
      (text) => {
        const { span, parent } = tracer.begin(text);
        assert.match(span, SPAN);
        assert.match(parent ?? span, SPAN);
        return parent && traceIdField(span);
      },
      [`00-${IDS}-01`, `01-${IDS}-00-more`],
    ),
  };
};

const LINES = {
  json: { level: "warn", msg: "a", phases: [{ at: "1" }], stack: "Error\n    at b (c.js:1:2)" },
  journal: '2026-01-02T03:04:05+00:00 a b[1]: <4>no pull url=https://u:p@a.test/b err="c" port=1',
  pretty: '03:04:05.678 warn  a job failed code=guest_boot_failed reason="it said: a\\n"',
};

export const logs: Target = () => {
  const clean = createCleanText(["a secret"]);
  return mapValues(LINES, (sample) => ({
    samples: [sample],
    read({ text }) {
      const { msg } = JSON.parse(redactLogLine(text, clean)) as { msg?: unknown };
      return msg === REDACTED ? undefined : msg;
    },
  }));
};
