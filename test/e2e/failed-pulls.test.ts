/** On a host that has only loopback, a failed pull names its cause and a way to go on. */
import { expect, test } from "vitest";
import { START, ann, useUserHost } from "./setup/user-host.ts";

const WAYS = /proxy and registry_mirrors .* docker-archive:FILE or oci:DIR/;

useUserHost();
const fail = (line: string) => ann(`cd; ! templatecenter ${line}`);

test("each command names the cause, the mirror's failure, and the other ways", async () => {
  await ann(`TEMPLATECENTER_REGISTRY_MIRRORS=registry.example=http://127.0.0.1:2 ${START}
    cd; mkdir app layout; echo FROM debian:13 > app/Dockerfile; touch saved.tar layout/oci-layout`);
  const lookup = /the (?:lookup of its name failed|host name is unknown) \(getaddrinfo E/;
  const cases: Record<string, RegExp[]> = {
    "run --rm debian:13 true": [lookup, WAYS, /^hint: .*builtin:busybox/m],
    "tpl create-from-image --image debian:13 --wait": [lookup, WAYS],
    "pull 127.0.0.1:1/app": [/the connection was refused \(.*ECONNREFUSED/, WAYS],
    "pull registry.example/app": [lookup, /a mirror had failed before: .*127\.0\.0\.1:2.*refused/],
    "run ./saved.tar": [/it is a path/, /^hint: .* docker-archive:\.\/saved\.tar$/m],
    "run saved.tar": [/^hint: .* docker-archive:saved\.tar$/m],
    "pull ~/layout": [/^hint: .* oci:\/home\/ann\/layout$/m],
    "run ./app": [/^hint: .* templatecenter build -t NAME \.\/app$/m],
    "tpl create-from-image --image ./saved.tar": [/it is a path; write docker-archive:FILE/],
  };
  await Promise.all(
    Object.entries(cases).map(async ([line, patterns]) => {
      const output = await fail(line);
      for (const pattern of patterns) expect.soft(output, line).toMatch(pattern);
    }),
  );
});
