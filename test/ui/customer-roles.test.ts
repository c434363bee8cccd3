/** A project runs its own image from the page. */
import { expect, test } from "vitest";
import { startByForm, useCustomerSite } from "./customer-site.ts";

const { site, signIn } = useCustomerSite();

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
