/** Dockerfiles as people write them, and the steps that they become. */
import { describe, expect, test } from "vitest";
import type { ParentImage } from "../../../../src/client/dockerfile/scope.ts";
import { listImages, translateDockerfile } from "../../../../src/client/dockerfile/translate.ts";
import type { AppError } from "../../../../src/domain/index.ts";

const translate = (
  text: string,
  {
    args = {},
    target,
    base = {},
  }: { args?: Record<string, string>; target?: string; base?: Partial<ParentImage> } = {},
) =>
  translateDockerfile(text, {
    file: "Dockerfile",
    architecture: "amd64",
    target,
    parents: new Map([["base", { env: [], shell: [], on_build: [], ...base }]]),
    buildArgs: new Map(Object.entries(args)),
  });

/** Each step in short, with the stage's name in front. */
const short = (text: string, options?: Parameters<typeof translate>[1]): string[] =>
  translate(text, options).stages.flatMap(({ name, image, stage, steps }) => [
    `${name}: ${image ?? `after ${stage}`}`,
    ...steps.map((step) => {
      const { type, at = "" } = step;
      const line = at.replace("Dockerfile:", "");
      if (type === "run") return `${line} run ${step.words.slice(-1).join()}`;
      if (type === "env" || type === "arguments") {
        return `${line} ${type} ${step.values.map((pair) => pair.join("=")).join("|")}`;
      }
      if (type === "workdir") return `${line} workdir ${step.path}`;
      if (type === "user") return `${line} user ${step.name}`;
      const from = type === "copy" ? `copy ${step.stage}:` : "files ";
      return `${line} ${from}${step.sources.join("|")} to ${step.to}`;
    }),
  ]);

const problems = (text: string, options?: Parameters<typeof translate>[1]): unknown => {
  try {
    return translate(text, options).notes;
  } catch (error) {
    return (error as AppError).meta["problems"];
  }
};

describe("a Dockerfile", () => {
  test("of a Node.js service becomes steps in its order", () => {
    const text = `# syntax=docker/dockerfile:1
FROM node:22-slim
ENV NODE_ENV=production PORT="3000"
WORKDIR /app
COPY package*.json ./
RUN npm ci \\
    # the cache would only make the image larger
    --omit=dev \\

    && npm cache clean --force
COPY --chown=node:node . .
USER node
EXPOSE $PORT
CMD ["node", "server.js"]
`;
    expect(short(text)).toEqual([
      "stage-0: node:22-slim",
      "3 env NODE_ENV=production|PORT=3000",
      "4 workdir /app",
      "5 files package*.json to ./",
      "6 run npm ci     --omit=dev     && npm cache clean --force",
      "11 files . to .",
      "12 user node",
    ]);
    const plan = translate(text);
    expect(plan.image_changes).toEqual({ cmd: ["node", "server.js"], exposed_ports: [3000] });
    expect(plan.stages[0]?.steps[4]).toMatchObject({ owner: "node:node", unpacks: false });
  });

  test("with several stages sends only those that the target needs", () => {
    const text = `ARG GO=1.23
FROM golang:\${GO} AS build
ARG GO
COPY . /src
RUN go build -o /out/app ./...
FROM build AS test
RUN go test
FROM scratch
COPY --from=build /out/app /app
COPY --from=ghcr.io/astral-sh/uv:0.5 /uv /bin/
COPY --from=0 /etc/passwd /etc/
ENTRYPOINT ["/app"]
`;
    expect(short(text, { args: { GO: "1.24" } })).toEqual([
      "build: golang:1.24",
      "3 arguments GO=1.24",
      "4 files . to /src",
      "5 run go build -o /out/app ./...",
      "ghcr.io/astral-sh/uv:0.5: ghcr.io/astral-sh/uv:0.5",
      "stage-2: scratch",
      "9 copy build:/out/app to /app",
      "10 copy ghcr.io/astral-sh/uv:0.5:/uv to /bin/",
      "11 copy build:/etc/passwd to /etc/",
    ]);
    expect(short(text, { target: "TEST" })).toHaveLength(7);
    expect(() => translate(text, { target: "prod" })).toThrow(
      "no stage prod: there are build, test",
    );
  });

  test("with here-documents runs scripts and writes files", () => {
    const text = `FROM debian
ARG NAME=World
RUN <<EOF
set -e
echo "$NAME" # kept
EOF
RUN <<-'X' cat > /x
	a \\
	X
RUN <<EOF
#!/usr/bin/env python3
print("hi")
EOF
COPY --chmod=755 <<EOF <<"RAW" /etc/
Hello \${NAME:-you} "\\$5"
EOF
$NAME
RAW
`;
    const [first, second, third, files] = (translate(text).stages[0]?.steps ?? []).slice(1);
    expect(first).toMatchObject({ words: ["/bin/sh", "-c", 'set -e\necho "$NAME" # kept\n'] });
    expect(second).toMatchObject({ words: ["/bin/sh", "-c", "<<-'X' cat > /x\n\ta \\\nX\n"] });
    expect(third).toMatchObject({ input: '#!/usr/bin/env python3\nprint("hi")\n' });
    expect(files).toMatchObject({
      mode: "755",
      inline: [
        { name: "EOF", content: 'Hello World "$5"\n' },
        { name: "RAW", content: "$NAME\n" },
      ],
    });
  });

  test("keeps variables of the image for the daemon, and what quotes keep", () => {
    const text = String.raw`FROM nvidia/cuda
ENV PATH=/opt/bin:$PATH \
    LD_LIBRARY_PATH="/opt/lib${"$"}{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
ENV A='$B' C=\$D E=a\ b
ENV GREETING hello big  world
LABEL "org.x"="a b" team=$A
ENV A=x F=$A
`;
    expect(short(text).slice(1)).toEqual([
      "2 env PATH=/opt/bin:$PATH|LD_LIBRARY_PATH=/opt/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}",
      String.raw`4 env A=\$B|C=\$D|E=a b`,
      "5 env GREETING=hello big  world",
      "7 env A=x|F=$A",
    ]);
    expect(translate(text).image_changes.labels).toEqual({ "org.x": "a b", team: "$B" });
  });

  test("takes settings over from the stage that it begins with", () => {
    const text = `FROM debian AS base
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
CMD echo base
EXPOSE 8000-8002/tcp
FROM base
RUN false | true
ENTRYPOINT ["/entry"]
`;
    expect(translate(text).image_changes).toEqual({
      cmd: [],
      entrypoint: ["/entry"],
      exposed_ports: [8000, 8001, 8002],
    });
    const run = translate(text).stages[1]?.steps[0];
    expect(run).toMatchObject({ words: ["/bin/bash", "-o", "pipefail", "-c", "false | true"] });
    expect(translate(`${text}CMD ["x"]`).image_changes.cmd).toEqual(["x"]);
  });

  test("gets arguments from the command line, the file and the platform", () => {
    const text = `ARG TAG=1
FROM img:$TAG
ARG TAG
ARG TARGETARCH
ARG UNSET
ARG A=a B="b c"
RUN echo \${TARGETARCH}
COPY app-\${TARGETARCH}\${UNSET:-.bin} /app
`;
    expect(short(text, { args: { A: "$x" } })).toEqual([
      "stage-0: img:1",
      "3 arguments TAG=1",
      "4 arguments TARGETARCH=amd64",
      String.raw`6 arguments A=\$x`,
      "6 arguments B=b c",
      "7 run echo ${TARGETARCH}",
      "8 files app-amd64.bin to /app",
    ]);
    expect(problems(text, { args: { TAGS: "2", HTTP_PROXY: "http://p" } })).toEqual([
      "--build-arg TAGS is not used: there is no ARG TAGS; did you mean TAG?",
    ]);
  });

  test("with a backtick as escape keeps backslashes", () => {
    const text = "# escape=`\r\nFROM x\r\nRUN dir C:\\ `\r\n  /b\r\nENV P=C:\\a\r\n";
    expect(short(text).slice(1)).toEqual(["3 run dir C:\\   /b", String.raw`5 env P=C:\a`]);
  });

  test("mounts files and caches around its step", () => {
    const text = `FROM golang AS b
WORKDIR /src
RUN --mount=type=bind,target=. --mount=type=cache,target=/go/pkg/mod \\
    --mount=type=bind,from=tools,source=/bin/x,target=/x go build
`;
    const tools = `FROM busybox AS tools\n${text}`;
    expect(short(tools).slice(2)).toEqual([
      "3 workdir /src",
      "4 files . to /.templatecenter-build/m0",
      "4 copy tools:/bin/x to /.templatecenter-build/m2",
      expect.stringContaining("put 0 .\n"),
      "4 run go build",
      expect.stringContaining("take 1 /go/pkg/mod c-%2Fgo%2Fpkg%2Fmod\n"),
      "2 run rm -rf /.templatecenter-build",
    ]);
  });

  test("takes a health check by HTTP for the readiness probe", () => {
    const check = (rest: string) => translate(`FROM x\nARG PORT=81\nHEALTHCHECK ${rest}\n`).probe;
    expect(check("--interval=5s CMD curl -f http://localhost:8080/up || exit 1")).toEqual({
      port: 8080,
      path: "/up",
    });
    const slow = (period: string) => check(`--start-period=${period} CMD curl http://localhost`);
    expect(slow("1m30s")).toEqual({ port: 80, timeout_ms: 120_000, failure_threshold: 240 });
    expect(slow("1h")).toMatchObject({ timeout_ms: 600_000 });
    expect(() => slow("soon")).toThrow("--start-period needs a time, such as 90s");
    expect(check('CMD ["wget", "--spider", "http://127.0.0.1:$PORT"]')).toEqual({
      port: 81,
      path: "/",
    });
    expect(check("CMD curl http://localhost")).toEqual({ port: 80 });
    expect(check("CMD pg_isready")).toBeUndefined();
    expect(check("NONE")).toBeUndefined();
  });
});

describe("the base", () => {
  test("image gives its variables to every instruction", () => {
    const text = `FROM base
COPY --from=other $TOOL/ /got/
COPY --chmod=$MODE <<END \${TOOL##*/}.conf /etc/
$TOOL
END
RUN --mount=type=cache,target=$TOOL/cache true
LABEL tool=$TOOL
HEALTHCHECK CMD wget http://localhost:\${PORT}$ROUTE
EXPOSE $PORT
ENV ROUTE=/up
`;
    const base = { env: ["TOOL=/opt/a=b", "PORT=8123", "MODE=600"] };
    const plan = translate(text, { base });
    expect(plan.stages[1]?.steps.slice(0, 3)).toMatchObject([
      { sources: ["/opt/a=b/"] },
      { sources: ["a=b.conf"], mode: "600", inline: [{ content: "/opt/a=b\n" }] },
      { words: ["/bin/sh", "-c", expect.stringContaining("put 0 /opt/a=b/cache")] },
    ]);
    expect(plan).toMatchObject({
      image_changes: { labels: { tool: "/opt/a=b" }, exposed_ports: [8123] },
      probe: { port: 8123, path: "/up" },
      notes: [],
    });
    expect(
      translate("FROM base\nHEALTHCHECK CMD wget http://localhost:$PORT/").probe,
    ).toBeUndefined();
  });

  test("image without PATH has docker's", () => {
    const { labels } = translate("FROM scratch\nLABEL path=$PATH").image_changes;
    expect(labels?.["path"]).toMatch(/^\/usr\/local\/sbin:.*:\/bin$/);
  });

  test("image gives its shell, and its triggers run first", () => {
    const base = { shell: ["/bin/bash", "-c"], on_build: ["ENV A=1", "RUN make"] };
    expect(translate("FROM base\nRUN own", { base }).stages[0]?.steps).toMatchObject([
      { at: "Dockerfile:1", values: [["A", "1"]] },
      { at: "Dockerfile:1", words: ["/bin/bash", "-c", "make"] },
      { at: "Dockerfile:2", words: ["/bin/bash", "-c", "own"] },
    ]);
    expect(problems("FROM base", { base: { on_build: ["FROM x"] } })).toEqual([
      "Dockerfile:1: ONBUILD of the parent image: FROM is not possible there",
    ]);
  });

  test("stage passes on its arguments, and its triggers to the next stage only", () => {
    const text = `FROM base AS a
ARG FLAVOUR='$mint'
ONBUILD RUN <<END
make
END
FROM a AS b
COPY $FLAVOUR /
FROM b
`;
    expect(short(text).slice(2)).toEqual([
      "b: after a",
      String.raw`6 arguments FLAVOUR=\$mint`,
      "3 run make\n",
      "7 files $mint to /",
      "stage-2: after b",
      String.raw`8 arguments FLAVOUR=\$mint`,
    ]);
    expect(problems(text, { target: "a" })).toEqual([
      "Dockerfile:3: ONBUILD has no effect: no Dockerfile begins with a template",
    ]);
  });

  test("images are listed for needed stages, also while their variables are missing", () => {
    const text = "FROM a AS unused\nFROM b\nCOPY --from=c ${DIR:?} /\nARG A=${DIR:?}\n";
    const options = { file: "Dockerfile", architecture: "amd64", buildArgs: new Map() };
    expect(listImages(text, options)).toEqual([
      { image: "c", at: "Dockerfile:3" },
      { image: "b", at: "Dockerfile:2" },
    ]);
  });
});

test.each([
  ["RUN cat > /a << 'END'\n$x\nEND", { words: ["/bin/sh", "-c", "cat > /a << 'END'\n$x\nEND\n"] }],
  ["RUN <<- END\n\tx\n\tEND", { words: ["/bin/sh", "-c", "x\n"] }],
  ["COPY << END /a\nx\nEND", { sources: [], inline: [{ name: "END", content: "x\n" }] }],
  ["RUN echo $((1 << 4))", { words: ["/bin/sh", "-c", "echo $((1 << 4))"] }],
  ["COPY --chmod=u=rwX,go=rX a b", { chmod: "u=rwX,go=rX" }],
  ["ADD --chmod=0 a b", { mode: "000" }],
  ["COPY --from=x --parents /a/**/b /", { stage: "x", parents: true }],
  ["ARG app-version=1 build.date", { values: [["app-version", "1"]] }],
])("%j is accepted", (text, step) => {
  expect(translate(`FROM base\n${text}\n`).stages.at(-1)?.steps).toMatchObject([step]);
});

test("a variable may hold a list of ports", () => {
  const { image_changes } = translate('FROM x\nARG PORTS="80 443/tcp"\nEXPOSE $PORTS 81');
  expect(image_changes.exposed_ports).toEqual([80, 443, 81]);
});

test("another platform is refused only on a stage that is needed", () => {
  const text = "FROM --platform=linux/arm64 x AS arm\nFROM x\n";
  expect(problems(text)).toEqual([]);
  expect(problems(text, { target: "arm" })).toEqual([expect.stringContaining("linux/arm64")]);
});

test("everything that can't be done is reported at once, by line", () => {
  const text = `MAINTAINER me
FROM ubuntu
ONBUILD FROM x
ADD https://example.com/a.tgz /
ADD --keep-git-dir=true https://github.com/a/b.git#main /b
RUN --mount=type=ssh npm ci
RUN --mount=type=ssh git clone x
COPPY a b
COPY a
COPY --chwon=x a b
COPY --from=later a b
EXPOSE 80:80
ENV "A
SHELL bash
RUN --network=none x
RUN --security=insecure x
FROM --platform=linux/s390x ubuntu AS later
COPY --chmod=u+q a b
COPY --from=0 /a /b
RUN <<EOF
never ended
`;
  const found = problems(text) as string[];
  expect(found.map((line) => /^Dockerfile:(\d+): /.exec(line)?.[1]).join()).toBe(
    "1,3,4,5,5,6,7,8,9,10,11,12,13,14,15,16,17,18,20",
  );
  expect(found).toContain("Dockerfile:8: COPPY is no instruction; did you mean COPY?");
  expect(found[2]).toContain("RUN curl -fsSLO https://example.com/a.tgz");
});

test("what has no effect is noted", () => {
  const text = `FROM x
EXPOSE 53/udp 53
STOPSIGNAL SIGINT
VOLUME /data
CMD ['node', 'x']
`;
  expect(problems(text)).toEqual([
    "Dockerfile:2: EXPOSE 53/udp has no effect: publish it with run -p 53/udp",
    "Dockerfile:3: STOPSIGNAL has no effect: sandboxes end without a signal",
    "Dockerfile:4: VOLUME is an ordinary folder here, except in containers of docker-api",
    "Dockerfile:5: CMD ['node', 'x'] is not JSON, so a shell gets it; use double quotes",
  ]);
});

test.each(["", "# only a comment\n", "RUN x\n"])("a file without FROM is refused: %j", (text) => {
  expect(problems(text)).toHaveLength(1);
});
