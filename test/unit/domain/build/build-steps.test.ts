/** Tests how requests to build templates are checked, expanded and planned. */
import { describe, expect, test } from "vitest";
import {
  absolutePath,
  afterStep,
  assertBuild,
  findBuildParent,
  builtConfig,
  buildTemplateSchema,
  initialStepContext,
  expandText,
  neededStages,
  planCopy,
  parseStoredBuild,
  storedBuild,
  toImageRequest,
  type ArchiveEntry,
  type ImageConfig,
  type StepContext,
} from "../../../../src/domain/index.ts";

const image: ImageConfig = {
  architecture: "amd64",
  os: "linux",
  entrypoint: ["/bin/httpd"],
  cmd: ["-f"],
  env: ["PATH=/bin", "EMPTY="],
  working_dir: "",
  user: "",
  exposed_ports: [],
  labels: {},
};

test.each([
  ["$PATH and ${PATH}s", "/bin and /bins"],
  [String.raw`\$PATH`, "$PATH"],
  ["$(id) ` $ $$PATH", "$(id) ` $ $/bin"],
  ["[$NONE]", "[]"],
  ["${NONE:-x} ${NONE-x} ${EMPTY:-x} ${EMPTY-x}", "x x x "],
  ["${PATH:+set} ${EMPTY:+set} ${EMPTY+set}.", "set  set."],
  ["${NONE:-$PATH}", "/bin"],
])("expands %s", (text, expected) => {
  expect(expandText(text, initialStepContext(image))).toBe(expected);
});

test("values of one step see the variables as they were before it", () => {
  const first = afterStep(initialStepContext(image), { type: "env", values: [["A", "1"]] });
  const values: [string, string][] = [
    ["A", "2"],
    ["B", "$A"],
  ];
  expect(afterStep(first, { type: "env", values }).env.get("B")).toBe("1");
});

test("variables of the image count more than arguments, and only they stay", () => {
  const values: [string, string][] = [
    ["PATH", "/other"],
    ["ONLY", "here"],
  ];
  const context = afterStep(initialStepContext(image), { type: "arguments", values });
  expect(expandText("$PATH $ONLY", context)).toBe("/bin here");
  expect(builtConfig(image, context, {}).env).toEqual(image.env);
});

test("folders follow each other as in a shell", () => {
  expect(absolutePath("/srv", "../a/./b/")).toBe("/a/b");
  const inside = afterStep(initialStepContext(image), { type: "workdir", path: "srv" });
  expect(afterStep(inside, { type: "workdir", path: "app" }).workingDir).toBe("/srv/app");
});

describe("the configuration of the result", () => {
  const context = initialStepContext(image);
  test("a new entrypoint drops the arguments of the old one", () => {
    const changed = builtConfig(image, context, { image_changes: { entrypoint: ["/bin/sh"] } });
    expect(changed).toMatchObject({ entrypoint: ["/bin/sh"], cmd: [] });
  });
  test("a start command replaces the main process, which a later build keeps", () => {
    const start = { command: "serve" };
    const first = builtConfig(image, context, { start });
    expect(first).toMatchObject({ entrypoint: [], cmd: [], start });
    expect(builtConfig(first, initialStepContext(first), {})).toMatchObject({ start });
    const other = builtConfig(first, initialStepContext(first), {
      image_changes: { cmd: ["/bin/sh"] },
    });
    expect(other).not.toHaveProperty("start");
  });
});

type Entry = Pick<ArchiveEntry, "name" | "kind">;

const entries = (...names: string[]): Entry[] =>
  names.map((name) => ({ name, kind: name.endsWith("/") ? "directory" : "file" }));

/** Old and new names. */
function copied(
  files: readonly Entry[],
  sources: readonly string[],
  to: string,
  isFolder = to.endsWith("/"),
): unknown {
  const plan = planCopy(files, sources, { to: absolutePath("/", to), isFolder });
  if ("problem" in plan) return plan.problem;
  return Object.fromEntries(
    files.map(({ name }) => [name, plan.targets(name)]).filter(([, found]) => found?.length),
  );
}

describe("copied files", () => {
  const files = entries("./app/", "./app/a.txt", "./app/sub/b.txt", "./c.txt", "./d.md");
  test.each([
    [["c.txt"], "/to", { "./c.txt": ["to"] }],
    [["c.txt"], "/to/", { "./c.txt": ["to/c.txt"] }],
    [["app"], "/to", { "./app/a.txt": ["to/a.txt"], "./app/sub/b.txt": ["to/sub/b.txt"] }],
    [["app/sub"], "/to", { "./app/sub/b.txt": ["to/b.txt"] }],
    [["*.txt", "d.md"], "/to", { "./c.txt": ["to/c.txt"], "./d.md": ["to/d.md"] }],
    [["?.[!t]*"], "/to", { "./d.md": ["to"] }],
    [["app/*/b.txt"], "/", { "./app/sub/b.txt": ["b.txt"] }],
    [
      ["app", "app/a.txt"],
      "/x/",
      { "./app/a.txt": ["x/a.txt"], "./app/sub/b.txt": ["x/sub/b.txt"] },
    ],
  ])("%j to %s", (sources, to, expected) => {
    expect(copied(files, sources, to)).toEqual(expected);
  });
  test("everything, without the folder itself", () => {
    expect(Object.keys(copied(files, ["."], "/to") as object)).toHaveLength(5);
  });
  test.each([
    [["none"], /no none/],
    [["no*"], /no no\*/],
    [["../etc"], /leads out/],
  ])("%j is refused", (sources, why) => {
    expect(copied(files, sources, "/to")).toMatch(why);
  });
  test("entries that lead out of the archive are left out", () => {
    expect(copied(entries("../x", "a/../../y", "z"), ["."], "/to")).toEqual({ z: ["to/z"] });
  });
});

test("the limits of a probe reach the job's image request", () => {
  const probe = { port: 80, timeout_ms: 90_000, failure_threshold: 180 };
  const request = buildTemplateSchema.parse({ stages: [{ image: "a", steps: [] }], probe });
  expect(toImageRequest(request, "a").container_overrides?.probe).toMatchObject(probe);
});

describe("options of a copy", () => {
  const hash = "a".repeat(64);
  const step = { type: "copy", upload: hash, sources: ["."], to: "/" };
  const build = (more: object) =>
    buildTemplateSchema.parse({ stages: [{ image: "a", steps: [{ ...step, ...more }] }] });

  test("times are stored with their steps", () => {
    const wanted = build({ times: hash });
    expect(parseStoredBuild({ build: storedBuild(wanted) })?.stages).toEqual(wanted.stages);
  });

  test("invalid ones are named", () => {
    const invalid = build({ chmod: "+q", parents: true });
    expect(() => assertBuild(invalid)).toThrow(/chmod must be.*parents needs stage/s);
  });
});

describe("stages", () => {
  const copy = (stage: string) => ({ type: "copy", stage, sources: ["/a"], to: "/a" });
  const request = (...stages: object[]) => buildTemplateSchema.parse({ stages });
  test("only those that the last one needs are made", () => {
    const all = request(
      { name: "Base", image: "a", steps: [] },
      { name: "unused", image: "b", steps: [] },
      { name: "tools", stage: "base", steps: [] },
      { image: "c", steps: [copy("2")] },
    );
    expect(() => assertBuild(all)).not.toThrow();
    expect(neededStages(all)).toEqual([0, 2, 3]);
    expect(findBuildParent(all)).toBe("c");
  });
  test.each([
    [{ image: "a", template: "b", steps: [] }, /exactly one of image, template and stage/],
    [{ stage: "later", steps: [] }, /names no earlier stage: "later"/],
    [{ image: "a", steps: [copy("0")] }, /stages\[0\]\.steps\[0\]\.stage names no earlier stage/],
    [{ image: "a", steps: [{ type: "copy", sources: ["a"], to: "/" }] }, /one of upload and stage/],
  ])("%j is refused", (stage, why) => {
    expect(() => assertBuild(request(stage))).toThrow(why);
  });
});

test("the steps of a program's request have the limits of a Dockerfile's variables", () => {
  const set = (context: StepContext, ...values: [string, string][]) =>
    afterStep(context, { type: "env", values });
  const large = set(initialStepContext(image), ["A", "x".repeat(100_000)]);
  expect(() => set(large, ["A", "$A$A"])).toThrow("the variable A has 200002 bytes");
  const copies = Array<[string, string]>(21).fill(["B", "$A"]);
  expect(() => set(large, ...copies)).toThrow("the limit of 2000000 characters");
});
