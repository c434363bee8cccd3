import { expect, test } from "vitest";
import { createUiApp } from "../../support/ui-site.ts";

const text = async (path: string) => {
  const response = await createUiApp().app.request(path, { headers: { accept: "text/html" } });
  return (await response.text()).replaceAll(/\s+/g, " ");
};

test("the usage page links each project to its limits and its days", async () => {
  expect(await text("/ui/usage")).toContain('<a href="/ui/usage?project=acme">acme</a>');
  const page = await text("/ui/usage?project=acme");
  expect(page).toMatch(
    /Running sandboxes<\/th> <td>5<\/td> <td[^>]*> ?<meter[^>]*value="40"[^>]*><\/meter ?>2/,
  );
  expect(page).toMatch(/2026-01-02 ?<\/td> <td>0.03</);
});
