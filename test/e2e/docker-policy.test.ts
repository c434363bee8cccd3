/** The owner of `docker-api` chooses the secrets and rules of its builds and containers. */
import { expect, test } from "vitest";
import { BOX } from "../support/docker.ts";
import { VALUES, usePolicyNode } from "./setup/docker-policy.ts";

const { user, web, request, restartApi, takeSeen, toStep, writeDockerfile } = await usePolicyNode();

test("builds and containers get only the secrets that docker-api names, under its HTTP rules", async () => {
  writeDockerfile(toStep("OPEN", "/build"));
  expect(await user.docker("build app")).toMatch(/docker-api with --secret OPEN.*has <>/s);
  expect(takeSeen()).toEqual([]);

  await restartApi("--secret", "OPEN", "--http", `deny ${web.host}/admin/*`);
  writeDockerfile(
    toStep("OPEN", "/build"),
    `${toStep("OTHER", "/other")}; ${request("KEY", "/admin/build")}`,
  );
  expect(await user.docker("build app")).toContain("the rule #1 denies");
  expect(takeSeen()).toEqual([`/build x${VALUES.OPEN}`, "/other x"]);

  const script = `${request("OPEN", "/run")}; ${request("OPEN", "/admin/run")}`;
  expect(await user.docker(`run --rm ${BOX} sh -c`, script)).toContain("the rule #1 denies");
  expect(takeSeen()).toEqual([`/run x${VALUES.OPEN}`]);
});
