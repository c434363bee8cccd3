/** A project runs its own image from the page, and each of its roles follows every link. */
import { beforeAll, expect, test } from "vitest";
import { callsWith } from "../support/customers.ts";
import { expectNoRefusedLink, startByForm, useCustomerSite } from "./customer-site.ts";

const { site, createToken, signIn } = useCustomerSite();

// A sandbox of a shared template has other links than a sandbox of the project's own image.
beforeAll(async () => {
  const call = callsWith([site.daemon], await createToken("write"));
  const request = { template_id: "web", name: "checkout" };
  expect(await call(0, "POST", "/v1/sandboxes", request)).toMatchObject({ status: 201 });
});

test("an image starts from the form, and a wrong one is explained at its field", async () => {
  const page = await signIn("write");
  await startByForm(page, `oci:${site.layout}:none`, "shop");
  await page
    .getByText(/is no template, and as an image/)
    .first()
    .waitFor();
  await startByForm(page, `oci:${site.layout}:demo`, "shop");
  await page.getByRole("link", { name: `oci:${site.layout}:demo` }).waitFor();
  expect((await site.daemon.cli(["exec", "acme/shop", "ps"])).stdout).toContain("httpd");
});

test.each(["write", "use", "read"])("no link that the role %s sees is refused", async (role) => {
  await expectNoRefusedLink(await signIn(role));
});
