/** Which steps of a multi-stage build run again after a source file has changed. */
import { expect, it } from "vitest";
import { inSandbox } from "../support/dockerfiles.ts";
import { base, build, daemon, useDockerfileNode, write } from "./setup/dockerfile-node.ts";

useDockerfileNode();

it("repeats only the steps from the first copy or mount of changed files", async () => {
  write({
    Dockerfile: `FROM ${base} AS build
COPY main mode /app/
RUN mkdir /deps /tools && echo library > /deps/a && ln /deps/a /deps/b && ln -s a /deps/c && \\
    touch /tools/t && chmod $(cat /app/mode) /tools/t
FROM ${base} AS deps
COPY --from=build /deps /etc /deps/
ENV A=1
FROM deps AS last
RUN --mount=from=build,source=/tools,target=/tools stat -c %a /tools/t > /mode
COPY --from=build /app /app
`,
  });
  const listRun = async (files: Record<string, string>) => {
    write(files);
    const { code, stderr } = await build("--name", "app", "--on-demand", "--idle");
    expect(code, stderr).toBe(0);
    return stderr.match(/(?<=^\[)(deps|last) \d(?!.*\(cached\)$)/gm) ?? [];
  };
  const read = () => inSandbox(daemon, "app", "cat /deps/c /mode /app/main");
  expect(await listRun({ main: "one", mode: "600" })).toEqual(["deps 1", "last 1", "last 2"]);
  expect(await listRun({ main: "two" })).toEqual(["last 2"]);
  expect(await read()).toBe("library\n600\ntwo");
  expect(await listRun({ mode: "700" })).toEqual(["last 1", "last 2"]);
  expect(await listRun({})).toEqual([]);
  expect(await read()).toBe("library\n700\ntwo");
});
