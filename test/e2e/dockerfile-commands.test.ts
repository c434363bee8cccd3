/** Dockerfiles as people write them, with each way to say what sandboxes run. */
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { makeBaseImage } from "../support/base-images.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { inSandbox, runInSandbox, writeFiles } from "../support/dockerfiles.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets } from "../support/guest.ts";

let dir: string;
let base: string;
let daemon: TestDaemon;

beforeAll(async () => {
  await guestAssets();
  dir = mkdtempSync(join(tmpdir(), "tc-commands-"));
  base = await makeBaseImage(dir, "base");
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true, force: true });
});

const SMALL = ["--memory", "128", "--writable-layer-size", "64m"];

/** Builds a folder with these files, and returns what the command says about it. */
async function build(name: string, files: Record<string, string>, ...more: string[]) {
  writeFiles(join(dir, name), files);
  const flags = [...SMALL, "--name", name, ...more];
  const done = await daemon.cli(["tpl", "build", join(dir, name), ...flags]);
  expect(done.code, done.stderr).toBe(0);
  return done.stderr;
}

/** Returns pages that the template's own command serves. */
async function served(template_id: string, ...paths: string[]): Promise<string[]> {
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id });
  const pages: string[] = [];
  for (const path of paths) pages.push(await fetchSandbox(body, path));
  await daemon.request("DELETE", `/v1/sandboxes/${String(body["sandbox_id"])}`);
  return pages;
}

it("a static program from an earlier stage serves alone in its image", async () => {
  const Dockerfile = `FROM --platform=$BUILDPLATFORM ${base} AS build
ARG TARGETOS TARGETARCH
WORKDIR /src
RUN --mount=type=bind,target=. mkdir /out && cp /bin/busybox /out/httpd && cp index.html /out/
FROM build AS test
RUN false
FROM scratch
COPY --from=build /out/httpd /
COPY --from=build --exclude=httpd /out /www
EXPOSE 8080
HEALTHCHECK CMD ["wget", "-q", "http://localhost:8080/index.html"]
ENTRYPOINT ["/httpd", "-f", "-p", "8080"]
CMD ["-h", "/www"]
`;
  await build("static", { Dockerfile, "index.html": "hello static\n" }, "--expose", "8080");
  expect(await served("static", "/index.html")).toEqual(["hello static\n"]);
});

it("an image without a command idles, and runs commands on request", async () => {
  const files = { Dockerfile: "FROM scratch\nCOPY echo /\n" };
  writeFiles(join(dir, "bare"), files);
  copyFileSync("/bin/busybox", join(dir, "bare/echo"));
  const said = await build("bare", files, "--expose", "8080");
  expect(said).toContain("note: the image has no command, so sandboxes idle");
  expect(await runInSandbox(daemon, "bare", ["/echo", "said"])).toBe("said\n");
});

it("an image idles that has only the shell of its base as command", async () => {
  await build("shell", { Dockerfile: `FROM ${base}\nRUN echo made > /made\n` });
  expect(await inSandbox(daemon, "shell", "cat /made")).toBe("made\n");
});

it("a command in shell form gets the values of ENV, and steps those of ARG", async () => {
  const Dockerfile = `FROM ${base}
ARG NAME=nobody
ARG PLACE
ENV GREETING="hello \${NAME}" PORT=8080
RUN mkdir /www && echo "built in $PLACE" > /www/built
EXPOSE $PORT
CMD echo "$GREETING, $NAME" > /www/said && exec httpd -f -p $PORT -h /www
`;
  const options = ["--build-arg", "NAME=you", "--build-arg", "PLACE=a b", "--probe", "8080"];
  await build("shellform", { Dockerfile }, ...options);
  // As in docker, arguments end with the build.
  const pages = await served("shellform", "/said", "/built");
  expect(pages).toEqual(["hello you, \n", "built in a b\n"]);
});

it("an entrypoint gets the arguments of CMD, and its user owns the copied files that are not ignored", async () => {
  const Dockerfile = `FROM ${base}
RUN echo web:x:1500:1500::/srv/site:/bin/sh >> /etc/passwd && echo web:x:1500: >> /etc/group \\
 && mkdir -p /srv/site && chown web:web /srv/site
WORKDIR /srv
WORKDIR site
COPY --chown=web:web . .
COPY --chmod=755 start.sh .
USER web
RUN id -un > built && ! touch /etc/mine 2> /dev/null
EXPOSE 8080
ENTRYPOINT ["./start.sh"]
CMD ["httpd", "-f", "-p", "8080"]
`;
  const files = {
    Dockerfile,
    ".env": "SECRET=1",
    "notes/x": "",
    "start.sh": '#!/bin/sh\nset -e\necho "$PWD: $*" > said\nexec "$@"\n',
    ".dockerignore": "*\n!start.sh\n!public\npublic/**/*.key\n!public/shown.key\n",
    "public/a.txt": "a\n",
    "public/b/hidden.key": "",
    "public/shown.key": "",
  };
  await build("owned", files, "--expose", "8080");
  const script =
    "id -u; cat built; find . | sort; stat -c %U:%G public/a.txt; " +
    "ps -o user,args | grep -c '^web *httpd'";
  const said = await inSandbox(daemon, "owned", script);
  const found = [
    ".",
    "./built",
    "./public",
    "./public/a.txt",
    "./public/b",
    "./public/shown.key",
    "./said",
    "./start.sh",
  ];
  expect(said.trim().split("\n")).toEqual(["1500", "web", ...found, "web:web", "1"]);
  expect(await served("owned", "/said")).toEqual(["/srv/site: httpd -f -p 8080\n"]);
});

it("here-documents run and write files, and a mistake after them is refused by line", async () => {
  const Dockerfile = `FROM ${base}
COPY <<index.html <<"raw.txt" /www/
made for \${HOME:-nobody}
index.html
$HOME
raw.txt
RUN <<EOF
  set -e
  for n in 1 2; do
    echo "line $n" >> /www/lines
  done
EOF
EXPOSE 8080
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
`;
  await build("here", { Dockerfile }, "--expose", "8080");
  const pages = await served("here", "/index.html", "/raw.txt", "/lines");
  expect(pages).toEqual(["made for nobody\n", "$HOME\n", "line 1\nline 2\n"]);
  writeFiles(join(dir, "here"), { Dockerfile: `${Dockerfile}ONBUILD FROM scratch\n` });
  const refused = await daemon.cli(["tpl", "build", join(dir, "here")]);
  expect(refused).toMatchObject({ code: 2, stdout: "" });
  expect(refused.stderr).toMatch(/^error: Dockerfile:15: ONBUILD needs an instruction other than/);
});
