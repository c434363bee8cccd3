/** Page with the findings of `doctor`. */
import type { Hono } from "hono";
import { diagnose } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { doctorPage, findingStatus, worstFirst } from "../pages/doctor.ts";
import { callContext } from "./actions.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerDoctor(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/doctor", async (c) => {
    const findings = worstFirst(await diagnose(services, callContext(c), clock.now()));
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
