/** The page with the browser's settings and the help. */
import type { Hono } from "hono";
import { keepSettings, readSettings } from "../frame/session.ts";
import { helpPage } from "../pages/help.ts";
import type { Ui, UiEnv } from "./context.ts";
import { readValues } from "./form-requests.ts";

export function registerHelp(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/help", (c) =>
    ui.show(c, {
      title: "Settings and help",
      tone: "idle",
      section: "help",
      isStatic: true,
      body: helpPage(ui.pageContext(c)),
    }),
  );
  app.post("/settings", async (c) => {
    keepSettings(c, ui.nodeId, readSettings(await readValues(c)));
    ui.notify(c, "Your settings were saved in this browser.");
    return c.redirect("/ui/help", 303);
  });
}
