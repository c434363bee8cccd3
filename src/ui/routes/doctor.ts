/** Page with the findings of `doctor`. */
import type { Hono } from "hono";
import { LRUCache } from "lru-cache";
import { type Finding, diagnose } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { doctorPage, findingStatus, worstFirst } from "../pages/doctor.ts";
import type { Ui, UiEnv } from "./context.ts";

type Findings = readonly Finding[];

/** Open pages share the costly checks, and never wait for their repetition. */
const COSTLY = { max: 64, ttl: 60_000 };

export function registerDoctor(app: Hono<UiEnv>, ui: Ui): void {
  const costly = new LRUCache<string, Findings, () => Promise<Findings>>({
    ...COSTLY,
    fetchMethod: (_key, _stale, { context }) => context(),
  });
  app.get("/doctor", async (c) => {
    const { services, caller, now, isUpdate } = c.get("visitor");
    const context = { requestId: c.get("requestId"), actor: caller.actor, caller };
    const found = await diagnose(services, context, now, {
      // What a visitor may see depends on the role.
      runCostly: (name, check) =>
        costly.forceFetch(`${caller.role} ${name}`, {
          context: check,
          allowStale: isUpdate,
          forceRefresh: !isUpdate,
        }),
    });
    const findings = worstFirst(found);
    return ui.show(c, {
      title: "Doctor",
      tone: findingStatus(findings[0] ?? { result: "ok" }).tone,
      section: "doctor",
      jsonUrl: "/v1/doctor",
      command: commandLines.of("doctor"),
      body: doctorPage(services.nodeId, findings),
    });
  });
}
