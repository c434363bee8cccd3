/** Files and values that people write. */
import assert from "node:assert/strict";
import { readLabels } from "../../../src/cli/kit/pair-files.ts";
import { readClusterSecret } from "../../../src/daemon/host/cluster-secret.ts";
import { describeConfig, exampleConfig, loadConfig } from "../../../src/daemon/host/config.ts";
import { traceTarget } from "../../../src/daemon/host/tracing/target.ts";
import { findLogin } from "../../../src/images/source/credentials.ts";
import {
  normalizedReference,
  parseReference,
  type RegistryReference,
} from "../../../src/formats/oci/reference.ts";
import {
  decodeText,
  isDomain,
  labelFilter,
  parseCpuMillis,
  parseDurationMs,
  parseMemoryMib,
  parseNetwork,
  parseSizeBytes,
} from "../../../src/domain/index.ts";
import { addressToDial } from "../../../src/gossip/members/addresses.ts";
import { recordingLog } from "../../support/http-app.ts";
import { codes, writeInputFile, shortText, type Parser, type Target } from "../target.ts";

const load = (given: Partial<Parameters<typeof loadConfig>[0]>): string =>
  describeConfig(loadConfig({ flags: {}, environment: {}, hostname: "a", ...given }));

export const configuration: Target = () => ({
  file: {
    samples: [
      (exampleConfig().match(/(?<=^# )\w+ = .*\n/gm) ?? []).join(""),
      'cluster_secret_file = "/s"\npeers = ["a.test", "[::1]:7331"]\nbootstrap_expect = 3\n',
      'image_keys = ["a.test/*=/k.pub"] # ü\r\nupload_limit = "1g/s"\r\njob_deadline = 0\r\n',
    ],
    refuses: codes("config_invalid"),
    read: ({ bytes }) =>
      load({ file: { path: "a.toml", text: decodeText(bytes, "it", "config_invalid") } }),
  },
  environment: {
    samples: ["LISTEN=[::1]:80\nSESSION_TERM=8s\nIMAGE_REGISTRIES=a.test/*, b\nSWARM_PORT=7341"],
    refuses: codes("config_invalid"),
    read({ text }) {
      const pairs = text.split("\n").map((line) => `TEMPLATECENTER_${line}`.split("=", 2));
      return load({ environment: Object.fromEntries(pairs) as Record<string, string> });
    },
  },
  clusterSecret: {
    samples: [`\ufeff${"é".repeat(20)}\r\n ${"a".repeat(20)}\r\n`],
    read: ({ bytes }) => readClusterSecret(writeInputFile(bytes)),
    refuses: codes("config_invalid"),
  },
  pairs: {
    samples: ["# text\nA=b=c\r\n  D=\n"],
    read: ({ bytes }) => readLabels({ labelFile: [writeInputFile(bytes)] }),
    refuses: codes("invalid_request"),
  },
  // The sample names no credential helper, because that would be started.
  logins: {
    samples: [
      { auths: { "https://a.test/v2/": { auth: "YTpi" }, "a.test/b": { identitytoken: "c" } } },
    ],
    async read({ bytes }) {
      const reference = parseReference("a.test/b") as RegistryReference;
      const { signal } = new AbortController();
      const paths = { files: [writeInputFile(bytes)] };
      return (await findLogin({ reference, paths, signal, log: recordingLog([]) })).login;
    },
  },
});

function parseImageReference(text: string): unknown {
  const reference = parseReference(text);
  assert.deepEqual(parseReference(normalizedReference(reference)), reference);
  if (reference.kind === "registry") assert.ok(URL.canParse(`https://${reference.host}/`));
  return reference;
}

const amount = (parse: (text: string) => number | undefined, ...samples: string[]): Parser =>
  shortText((text) => {
    const value = parse(text);
    assert.ok(value === undefined || (Number.isSafeInteger(value) && value >= 0));
    return value;
  }, samples);

export const values: Target = () => ({
  reference: shortText(
    parseImageReference,
    ["a.test:5000/b/c-d:1.2", `http://[::1]/a@sha256:${"a".repeat(64)}`, "oci:/srv/a:b", "busybox"],
    codes("invalid_image_reference"),
  ),
  duration: amount(parseDurationMs, "1h 30m", "1.5s"),
  size: amount(parseSizeBytes, "20Gi", "1.5 GB"),
  processors: amount(parseCpuMillis, "1500m", "0.5"),
  memory: amount(parseMemoryMib, "512Mi", "134217728"),
  collector: shortText((text) => traceTarget(text, {}).target, ["https://a:b@c.test:4318/d/"]),
  network: shortText(parseNetwork, ["192.0.2.0/24", "2001:db8::1/64"]),
  domain: shortText((text) => isDomain(text) || undefined, ["*.a-b.example.com"]),
  labels: shortText((text) => labelFilter(text)({ a: "b" }), ["a=b,c"], codes("invalid_request")),
  address: shortText(
    addressToDial,
    ["a.test:7331", "[::1]:1", "/ip4/127.0.0.1/tcp/1"],
    codes("invalid_request"),
  ),
});
