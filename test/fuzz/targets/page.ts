/** Queries and forms of the status page, over a fake service. */
import assert from "node:assert/strict";
import { createUiApp } from "../../support/ui-site.ts";
import { mapValues, shortText, type Parser, type Target } from "../target.ts";
import { FORM_TYPE, part } from "./http.ts";

const QUERIES = {
  templates: "status=READY&text=web&label=a%3Db&limit=2",
  sandboxes: "status=RUNNING&limit=2",
  audit: "since=2026-01-02T03:04:05Z&limit=2",
  "storage/retention": "keep_last=2&unused_ttl=30",
};
const FIELDS = "application/x-www-form-urlencoded";

export const page: Target = async () => {
  const { app, service } = createUiApp();
  const first = await app.request("/ui/templates/new");
  const headers = {
    origin: "http://localhost",
    cookie: first.headers.get("set-cookie")?.split(";")[0] ?? "",
    "x-csrf-token": /name="csrf_token" value="(\w+)"/.exec(await first.text())?.[1] ?? "",
  };
  const request = async (path: string, options: RequestInit = { headers }) => {
    const { status } = await app.request(`/ui/${path}`, options);
    service.calls.length = 0;
    assert.notEqual(status, 500);
    return status < 400 || undefined;
  };
  const form = (path: string, type: string, sample: string): Parser => ({
    samples: [sample],
    read: ({ bytes: body }) =>
      request(path, { method: "POST", headers: { ...headers, "content-type": type }, body }),
  });
  return {
    ...mapValues(QUERIES, (query, path) =>
      shortText((text) => request(`${path}?${text}`), [query]),
    ),
    cookie: shortText(
      (text) => request("help", { headers: { cookie: text.replaceAll(/[^ -~]/g, "ü") } }),
      [`${headers.cookie}; ${headers.cookie.split("=")[0]}-settings=theme%3Ddark`],
    ),
    settings: form("settings", FORM_TYPE, `${part('name="theme"', "dark")}--cut--\r\n`),
    labels: form(`templates/${service.templates[0]?.template_id}/labels`, FIELDS, "labels=a%3Db"),
    terminal: form(
      "sandboxes/sb-1/connect",
      "application/json",
      '{"terminal":{"columns":80,"rows":24},"pid":1}',
    ),
  };
};
