/** Completes the names of templates, sandboxes and nodes in real shells. */
import { describe, expect, test } from "vitest";
import { useShells } from "./completion-shells.ts";

const { shells } = useShells();

describe.each(Object.entries(shells))("%s completes", (_name, offered) => {
  test("names and ids that the daemon knows", async () => {
    expect((await offered("templatecenter tpl info ")).sort()).toEqual(["web", "worker"]);
    expect(await offered("templatecenter tpl delete web wo")).toEqual(["worker"]);
    expect(await offered("templatecenter tpl info tpl-2")).toEqual(["tpl-2"]);
    expect(await offered("templatecenter sandbox delete s")).toEqual(["sb-1"]);
    expect(await offered("templatecenter node info n")).toEqual(["node-a"]);
  });
});
