/** `tpl build` with stages, mounts and triggers, and builds that fail or are cancelled. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, it } from "vitest";
import { makeBaseImage } from "../support/base-images.ts";
import { buildExecutable } from "../support/build.ts";
import { waitFor, type Job } from "../support/daemon.ts";
import { inSandbox } from "../support/dockerfiles.ts";
import {
  base,
  build,
  daemon,
  dir,
  SMALL,
  useDockerfileNode,
  write,
} from "./setup/dockerfile-node.ts";

useDockerfileNode();
beforeEach(() => rmSync(join(dir, "context"), { recursive: true, force: true }));

it("builds stages, scripts, mounts and files into a template, and knows them again", async () => {
  write({
    "src/main.txt": "one\n",
    "src/skip.log": "",
    "lock.txt": "locked\n",
    ".dockerignore": "**/*.log\n",
    Dockerfile: `ARG BASE
FROM $BASE AS build
ARG VERSION=1
WORKDIR /src
RUN --mount=type=bind,source=lock.txt,target=lock.txt --mount=type=cache,target=/cache \\
    cat lock.txt > /out && echo kept > /cache/file && echo "version $VERSION" >> /out
RUN --mount=type=cache,target=/cache cat /cache/file >> /out; ls -A / /src >> /out
RUN <<EOF
chown app:app /out
chmod 640 /out
echo "not UTF-8" > "/odd-$(printf '\\351')"
EOF

FROM $BASE
ENV COLOUR=blue PATH=/opt/bin:$PATH
VOLUME /data
COPY --from=build /out /odd-* /made/
COPY --chown=app src /app/
COPY --chmod=755 <<EOF /opt/bin/hello
#!/bin/sh
echo hello \\$1 from $COLOUR
EOF
USER app
WORKDIR /home/app
HEALTHCHECK CMD wget -q http://localhost:8080/main.txt
EXPOSE 8080
CMD ["httpd", "-f", "-p", "8080", "-h", "/app"]
`,
  });
  const flags = ["--build-arg", `BASE=${base}`, "--build-arg", "VERSION=2", "--name", "web"];
  const first = await build(...flags);
  expect(first.code, first.stderr).toBe(0);
  expect(first.stdout).toContain("status: READY");
  expect(first.stderr).toContain("[build 2/4] RUN --mount=type=bind,source=lock.txt");
  expect(first.stderr).not.toContain(".templatecenter-build");
  const said = await inSandbox(
    daemon,
    "web",
    "cat /made/out /made/odd-?; ls -ln /made /app | tr -s ' '; hello you; pwd; ls -d /data; ls -A /; id -u",
  );
  expect(said).toMatch(/^locked\nversion 2\nkept\n/);
  expect(said).toContain("not UTF-8\n");
  expect(said).toMatch(/-rw-r----- 1 1000 1000 \d+ .* out\n/);
  expect(said).toMatch(/1000 1000 4 .* main.txt\n/);
  expect(said).toContain("hello you from blue\n/home/app\n/data\n");
  expect(said).not.toMatch(/skip.log|lock.txt/);
  expect(said.slice(said.indexOf("/data\n"))).not.toMatch(/templatecenter|cache/);
  write({ "src/main.txt": "two\n" });
  const second = await build(...flags, "-q");
  expect(second).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^tpl-\w+\n$/) as string,
  });
  const third = await build(...flags);
  expect(third.stderr).toMatch(/\[stage-1 5\/5\] WORKDIR \/home\/app \(cached\)/);
  expect(await inSandbox(daemon, second.stdout.trim(), "cat /app/main.txt")).toBe("two\n");
});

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

it("runs the triggers of the base, replaces a folder by a file, and flattens a stage", async () => {
  const config = {
    Env: ["PATH=/bin", "FOLDER=root"],
    Shell: ["/bin/env", "OWN_SHELL=yes", "/bin/sh", "-c"],
    OnBuild: ["RUN mkdir /thing && echo $OWN_SHELL > /shell"],
  };
  const image = await makeBaseImage(dir, "configured", { config });
  write({
    "root/thing": "a file\n",
    Dockerfile: `FROM ${image} AS full
COPY $FOLDER /
FROM scratch
COPY --from=full / /
CMD ["sleep", "600"]
`,
  });
  utimesSync(join(dir, "context/root/thing"), 1, 1_600_000_000);
  const done = await build("--name", "flat");
  expect(done.code, done.stderr).toBe(0);
  expect(done.stderr).toContain("[full 1/2] ONBUILD RUN mkdir /thing");
  const said = await inSandbox(daemon, "flat", "cat /shell /thing; stat -c %Y /thing");
  expect(said).toBe("yes\na file\n1600000000\n");
});

it("copies from a stage through links, with parents and symbolic modes", async () => {
  write({
    Dockerfile: `FROM ${base} AS one
RUN --mount=type=cache,target=/root/.cache/pip rm -rf /root/.cache; \\
    mkdir -p /src/x/y /usr/share && cd /src && touch a.json x/b.txt && ln x/b.txt x/y/c.json && \\
    chmod 700 x && chown 7:8 x && echo t > /usr/share/t && ln -s ../share/t /usr/bin/t && ln -s usr/bin /sbin
FROM ${base}
COPY --from=one --parents --exclude=**/*.txt /src/./**/*.json /src/./x/y /none* /got/
COPY --from=one --chmod=u+x,go= /sbin/t /got/
WORKDIR /gone
RUN rmdir /gone
RUN cd /got && stat -c '%n %u:%g %a' $(find . -mindepth 1 | sort) && cat t && exit 9
`,
  });
  expect((await build("-q")).stderr).toContain(`./a.json 0:0 644
./t 0:0 700
./x 7:8 700
./x/y 0:0 755
./x/y/c.json 0:0 644
t
error: Dockerfile:10: the command ended with code 9`);
});

it("names the line of a step that fails, and shows its output once", async () => {
  write({ Dockerfile: `FROM ${base}\nENV A=1\nRUN echo begun; \\\n  echo broken >&2; exit 3\n` });
  const failed = await build();
  expect(failed.code).toBe(1);
  expect(failed.stderr).toMatch(/\[1\/1\] RUN echo begun; .*\n(begun\nbroken|broken\nbegun)\n/);
  expect(failed.stderr).toMatch(/\nerror: Dockerfile:3: the command ended with code 3\n/);
  expect((await build("-q")).stderr).toMatch(/^begun\nbroken\nerror: Dockerfile:3/);
});

it("cancels the build on Ctrl-C", async () => {
  write({ Dockerfile: `FROM ${base}\nRUN echo waiting; sleep 600\n` });
  const flags = [...SMALL, "--data-dir", daemon.dataDir];
  const args = [await buildExecutable(), "tpl", "build", join(dir, "context"), ...flags];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe"] });
  let said = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (said += text));
  const ended = once(child, "exit");
  await waitFor("the step's output", () => said.includes("\nwaiting\n"));
  child.kill("SIGINT");
  expect(await ended).toEqual([130, null]);
  expect(said).toContain("the build is being cancelled");
  await waitFor("the job's end", async () => {
    const { body } = await daemon.request("GET", "/v1/jobs?limit=1");
    return (body["items"] as Job[])[0]?.status === "FAILED";
  });
});

it("copies from a template of the cluster by its name", async () => {
  write({ Dockerfile: `FROM ${base}\nRUN echo own > /file\n` });
  expect((await build("--name", "source", "--idle")).code).toBe(0);
  write({ Dockerfile: `FROM ${base}\nCOPY --from=source /file /copied\n` });
  const { code, stderr } = await build("--name", "copier", "--idle");
  expect(code, stderr).toBe(0);
  expect(await inSandbox(daemon, "copier", "cat /copied")).toBe("own\n");
});

it("converts an image while builds that wait in a step have all their slots", async () => {
  const jobs: string[] = [];
  for (const seconds of [9_001, 9_002]) {
    write({ Dockerfile: `FROM ${base}\nRUN echo begun-$((1+1)); sleep ${seconds}\n` });
    const { job_id } = JSON.parse((await build("--idle", "--detach", "--json")).stdout) as Job;
    await waitFor("the step", async () => (await daemon.log(job_id)).join().includes("begun-2"));
    jobs.push(job_id);
  }
  const image = await makeBaseImage(dir, "small", { config: { Env: ["PATH=/bin"] } });
  expect(await daemon.cli(["pull", image])).toMatchObject({ code: 0 });
  for (const id of jobs) expect((await daemon.cli(["job", "cancel", id])).code).toBe(0);
});
