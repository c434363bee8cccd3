/** Tests the form of a redo: its texts, and its request. */
import { expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

const PATH = `/ui/templates/${tplId("c")}/redo`;

test("a link ticks nodes, and the visitor can remove the ticks", async () => {
  const { app, service } = createUiApp();
  const form = await openForm(app, `${PATH}?nodes=node-a`);
  expect(form.markup).toMatch(/value="node-a"\s+checked/);
  expect(form.markup).toContain("The replica is made again on 1 node: node-a.");
  expect(form.markup).toContain("stays unchanged");
  await form.send();
  expect(service.calls[0]?.argument).toEqual({ id: tplId("c") });
});

test("credentials are sent, and never shown again", async () => {
  const { app, service } = createUiApp();
  const form = await openForm(app, PATH);
  service.failWith = new AppError("redo_not_allowed", "no");
  const response = await form.send({ registry_username: " bot ", registry_password: "hunter2" });
  expect(response.status).toBe(409);
  expect(await response.text()).not.toContain("hunter2");
  expect(service.calls[0]?.argument).toMatchObject({
    registry_username: "bot",
    registry_password: "hunter2",
  });
});

test("a forged form does nothing", async () => {
  const { app, service } = createUiApp();
  const form = await openForm(app, PATH);
  expect((await form.send({ csrf_token: "0".repeat(32) })).status).toBe(403);
  expect((await form.send({}, { origin: "http://evil.example" })).status).toBe(403);
  expect(service.calls).toEqual([]);
});
