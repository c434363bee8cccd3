/** The page of the limits of input, from the constants that enforce them. */
import { page, table } from "./page.mjs";

const KIB = 1024;
const size = (bytes) => (bytes % KIB ** 2 === 0 ? `${bytes / KIB ** 2} MiB` : `${bytes / KIB} KiB`);
const count = (number, unit) => `${number.toLocaleString("en-US")} ${unit}`;

const section = (title, rows, ...notes) =>
  [`## ${title}`, table(["input", "at most"], rows), ...notes].join("\n\n");

export function limitsPage({ LIMITS, INPUT_LIMITS, JSON_LEVELS, textSchema }) {
  const levels = count(JSON_LEVELS, "levels");
  return page(
    "Limits of input",
    "`limits.ts` and `input-limits.ts` in `src/domain/base`",
    "Input beyond a limit is refused, and the error names the limit. Other pages have the limits " +
      "of [Dockerfiles](../use/building.md#sizes-of-a-build), [commands and variables]" +
      "(../use/sandboxes.md#limits), and [rules](rules.md#limits). `openapi.json` has the " +
      "limits of single fields.",
    section(
      "The API",
      [
        ["a request's body", size(LIMITS.requestBodyBytes)],
        ["a body that starts a command, or a message to E2B's envd", size(LIMITS.commandBodyBytes)],
        ["a request's URL with its headers", size(LIMITS.headerBytes)],
        ["objects and arrays within each other", levels],
      ],
      "These limits also hold for E2B's and CubeSandbox's routes, and for the library. Uploads " +
        "of files and archives are streamed, so only disks and quotas limit their size.",
    ),
    section("Labels", [
      ["a name", count(LIMITS.labelNameCharacters, "characters")],
      [
        "a value of a sandbox, a container or a Dockerfile's `LABEL`",
        count(LIMITS.labelValueCharacters, "characters"),
      ],
      [
        "a value of a template's `--label`, a volume or a network",
        count(textSchema.maxLength, "characters"),
      ],
      ["the labels of a template, a sandbox or a Dockerfile", count(LIMITS.labels, "labels")],
      ["all labels of a sandbox, or of a container with its image", size(LIMITS.sandboxLabelBytes)],
    ]),
    section(
      "docker-api",
      [
        ["a body in JSON", size(INPUT_LIMITS.dockerBodyBytes)],
        ["the body that creates an `exec` command", size(LIMITS.commandBodyBytes)],
        ["a request's URL with its headers", size(INPUT_LIMITS.dockerHeaderBytes)],
        [
          "JSON in a body, a parameter or a header",
          `${levels} and ${count(INPUT_LIMITS.dockerJsonValues, "values")}`,
        ],
        ["the filters of one request", count(INPUT_LIMITS.filterValues, "values")],
        [
          "a message of buildx",
          `${size(INPUT_LIMITS.messageBytes)} and ${count(INPUT_LIMITS.messageFields, "fields")}`,
        ],
        [
          "a line to testcontainers' reaper",
          count(INPUT_LIMITS.reaperLineCharacters, "characters"),
        ],
        ["the filters of one reaper", count(INPUT_LIMITS.reaperFilters, "lines")],
      ],
      "Build contexts and archives are streamed. The reaper's protocol has no errors, so the " +
        "reaper closes the connection, and `docker-api` prints the reason.",
    ),
    section(
      "Filters of lists",
      [
        ["a pattern of `name` or `reference`", count(INPUT_LIMITS.patternCharacters, "characters")],
        [
          "all patterns of `name`, compiled",
          count(INPUT_LIMITS.patternInstructions, "instructions"),
        ],
      ],
      "In `docker-api` and on the command line, `name` is a regular expression in [Go's syntax]" +
        "(https://pkg.go.dev/regexp/syntax), which has no lookahead and no backreferences. It " +
        "runs in linear time. A character takes about one instruction, and `a{100}` a hundred.",
    ),
    section("The command line and MCP", [
      [
        "a file or standard input that is read whole, such as an env file, a request, a list of images or the configuration",
        size(INPUT_LIMITS.fileBytes),
      ],
      ["a message to `templatecenter mcp`", size(INPUT_LIMITS.messageBytes)],
      ["JSON in such a file or message", levels],
    ]),
  );
}
