/** Tests tags, labels and protection on the page: texts, requests and errors. */
import { describe, expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

const HTML = { headers: { accept: "text/html" } };
const [web, notebooks] = [tplId("a"), tplId("c")];

async function markup(path: string): Promise<string> {
  return (await createUiApp().app.request(path, HTML)).text();
}

describe("moving a tag", () => {
  const path = "/ui/tags/stable/move";

  test("expects the template that the visitor has seen", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, path);
    expect(form.markup).toContain(`Tag stable points to debian-web (${web}).`);
    expect(form.markup).toContain(`tag promote stable TEMPLATE --from ${web}`);
    const response = await form.send({ template_id: notebooks });
    expect(response.headers.get("location")).toBe("/ui/tags/stable");
    expect(service.calls.map(({ argument }) => argument)).toEqual([
      { name: "stable", template_id: notebooks, expected_template_id: web },
    ]);
  });

  test("changes nothing when another user has moved the tag, and says where to", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, path);
    const context = { requestId: "r", actor: "me" };
    await service.services.tags.promote("stable", { template_id: tplId("d") }, context);
    const response = await form.send({ template_id: notebooks });
    expect(response.status).toBe(409);
    expect(await response.text()).toMatch(/Tag stable points to spreading[^]*Start again/);
    expect(service.tags.get("stable")?.template_id).toBe(tplId("d"));
  });

  test("Promote creates a tag, but not for a failed template", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, `/ui/promote?template=${web}`);
    const response = await form.send({ name: "fresh", template_id: web });
    expect(response.headers.get("location")).toBe("/ui/tags/fresh");
    expect(service.tags.get("fresh")?.template_id).toBe(web);
    expect(await markup(`/ui/promote?template=${tplId("f")}`)).toContain("cannot point to it");
  });
});

describe("a tag", () => {
  test("shows its history, and can be rolled back if it has not moved meanwhile", async () => {
    const { app, service } = createUiApp();
    const page = await markup("/ui/tags/stable");
    expect(page.match(/<tr>/g)).toHaveLength(5);
    expect(page).toContain("Rolled back");
    const form = await openForm(app, "/ui/tags/stable/rollback");
    expect(form.markup).toMatch(new RegExp(`It will point to [^<]*${notebooks}\\)? again`));
    expect(form.markup).toContain(`tag rollback stable --from ${web}`);
    const again = await openForm(app, "/ui/tags/stable/rollback");
    const response = await form.send();
    expect(response.headers.get("location")).toBe("/ui/tags/stable");
    expect(service.tags.get("stable")?.template_id).toBe(notebooks);
    const late = await again.send();
    expect(late.status).toBe(409);
    expect(await late.text()).toContain("it points to");
    expect(service.tags.get("stable")?.template_id).toBe(notebooks);
  });

  test("that never moved says so and cannot be rolled back", async () => {
    const page = await markup("/ui/tags/debian-web");
    expect(page).not.toContain("/ui/tags/debian-web/rollback");
    expect(await markup("/ui/tags/debian-web/rollback")).toContain(
      "has never pointed to another template",
    );
  });

  test("is deleted after a confirmation that mentions when it is a template's name", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, "/ui/tags/debian-web/delete");
    expect(form.markup).toContain("This is also the name of its template");
    expect((await form.send()).headers.get("location")).toBe("/ui/tags");
    expect(service.tags.has("debian-web")).toBe(false);
  });
});

describe("the settings of a template", () => {
  test("its name is saved, and the form keeps the input when the name is taken", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, `/ui/templates/${web}/rename`);
    expect(form.markup).toContain('value="debian-web"');
    service.failWith = new AppError("name_taken", "other is the name of tpl-9");
    const refused = await form.send({ alias: "other" });
    expect(refused.status).toBe(409);
    const text = await refused.text();
    expect(text).toContain("other is the name of tpl-9");
    expect(text).toContain('value="other"');
    const saved = await form.send({ alias: " other " });
    expect(saved.headers.get("location")).toBe(`/ui/templates/${web}`);
    expect(service.calls.at(-1)?.argument).toEqual({ id: web, name: "other" });
  });

  test("labels that others set meanwhile are kept, and invalid ones are named", async () => {
    const { app, service } = createUiApp();
    const form = await openForm(app, `/ui/templates/${web}/labels`);
    expect(form.markup).toContain("team=web\nstage=production");
    const wrong = await form.send({ labels: "team" });
    expect(wrong.status).toBe(400);
    expect(await wrong.text()).toContain("must be NAME=value");
    const template = service.templates.find((one) => one.template_id === web);
    Object.assign(template!.labels, { meanwhile: "yes" });
    await form.send({ labels: "team=core\r\nexample.org/cost-centre=4711\r\nnew=" });
    expect(template?.labels).toEqual({
      team: "core",
      "example.org/cost-centre": "4711",
      meanwhile: "yes",
      new: "",
    });
  });

  test("protection can be set and removed, and is shown where deletion is offered", async () => {
    const { app, service } = createUiApp();
    const guarded = await markup(`/ui/templates/${tplId("f")}/delete`);
    expect(guarded).toContain("is protected from deletion");
    expect(guarded).toContain(`/ui/templates/${tplId("f")}/unprotect`);
    expect(guarded).not.toContain('method="post"');
    expect(await markup(`/ui/templates/${tplId("f")}`)).toContain("Protected</span>");
    for (const [verb, isProtected] of [
      ["unprotect", false],
      ["protect", true],
    ] as const) {
      await (await openForm(app, `/ui/templates/${tplId("f")}/${verb}`)).send();
      expect(service.calls.at(-1)?.argument).toEqual({ id: tplId("f"), isProtected });
    }
  });

  test("a failed replica has a link to a redo on its node", async () => {
    expect(await markup(`/ui/templates/${notebooks}`)).toContain("redo?nodes=node-b.example.org");
  });

  test.each(["/ui/promote", "/ui/tags/stable/rollback"])(
    "%s is refused without the session's token",
    async (path) => {
      const { app, service } = createUiApp();
      const form = await openForm(app, path);
      expect((await form.send({ csrf_token: "0".repeat(32) })).status).toBe(403);
      expect(service.calls).toEqual([]);
    },
  );
});
