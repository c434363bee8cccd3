/** Dockerfiles, and the patterns and variables of build steps. */
import assert from "node:assert";
import { translateDockerfile } from "../../../src/client/dockerfile/translate.ts";
import {
  IgnorePatterns,
  encodeFileTimes,
  expandVariables,
  parseImagePattern,
  parseModeChange,
  readFileTime,
  planCopy,
} from "../../../src/domain/index.ts";
import { codes, isPlainError, shortText, type Target } from "../target.ts";

const DOCKERFILES = [
  `# syntax=docker/dockerfile:1
ARG BASE=debian:12 TAG=\${BASE##*:}
FROM --platform=$BUILDPLATFORM \${BASE:-busybox} AS build
ENV A="b c" D=\${A%c}
WORKDIR /src
RUN --mount=type=cache,target=/var/cache make \\
  all
FROM build
COPY --from=build --chown=1:1 --chmod=644 --exclude=*.md /src/a* /app/
CMD ["sh", "-c", "true"]
`,
  `FROM busybox
SHELL ["/bin/sh", "-c"]
RUN <<-END
\techo $HOME
\tEND
COPY <<"TEXT" /etc/a
$b
TEXT
ONBUILD COPY --parents --chmod=u+x << A /
A
ADD ["a.tar", "/srv/"]
USER app:app
EXPOSE 80/tcp 8000-8002
LABEL a=b 'c'="d"
VOLUME /data
HEALTHCHECK --interval=5s --retries=3 CMD curl -f http://localhost:80/
ENTRYPOINT exec app
`,
  "# escape=`\r\nFROM scratch\r\nENV a b `\r\n c\r\nRUN --mount=type=bind,source=a,target=/a true\r\n",
];

export const dockerfile: Target = () => ({
  Dockerfile: {
    samples: DOCKERFILES,
    refuses: codes("invalid_request"),
    read: ({ text }) =>
      translateDockerfile(text, {
        file: "Dockerfile",
        buildArgs: new Map(),
        architecture: "amd64",
      }),
  },
});

/** A path that a pattern with wildcards can match in very many ways. */
const PATH = `src/${"a/".repeat(8)}${"a".repeat(60)}.txt`;

export const patterns: Target = () => ({
  dockerignore: {
    samples: ["# text\n**/*a*.md\n!src/[a-c]?\n./b/../\\*\nsrc/**\n"],
    read: ({ text }) => new IgnorePatterns(text.split("\n")).ignores(PATH),
    refuses: isPlainError,
  },
  "copy source": {
    samples: ["*a*.t?t", "[a-c]*[!x]\\.txt"],
    read({ bytes }) {
      const entries = [PATH, PATH.slice(20)].map((name) => ({ name, kind: "file" as const }));
      const plan = planCopy(entries, [bytes.toString("latin1")], { to: "/app", isFolder: true });
      return "problem" in plan ? undefined : plan.targets(PATH);
    },
  },
  mode: {
    samples: ["u=rwX,go-w+s,a=u", "0755"],
    read({ text }) {
      const mode = parseModeChange(text)?.(0o640, true);
      assert.ok(mode === undefined || (mode >= 0 && mode <= 0o7777));
      return mode;
    },
  },
  "file times": {
    samples: [encodeFileTimes([NaN, 1_600_000_000])],
    read({ bytes }) {
      const time = readFileTime(bytes, 1);
      assert.ok(time === undefined || (Number.isSafeInteger(time) && time >= 0));
      return time;
    },
  },
  variables: {
    samples: ["$A \\$ ${B:-${A:+c}} ${A:?no}", "${A##*a/} ${A%a*.t?t} ${A//a*x/$A} ${A#*a}"],
    read: ({ text }) => expandVariables(text, (name) => (name === "A" ? PATH : undefined)),
    refuses: codes("invalid_request"),
  },
  images: shortText(
    (text) =>
      parseImagePattern(text).covers({ kind: "registry", host: "a.test", repository: PATH }),
    ["*.test/src/*a*b", "https://[::1]:5000/", "oci:/srv/*"],
    isPlainError,
  ),
});
