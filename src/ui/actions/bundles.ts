/** The actions that export and import bundles. routes/bundles.ts transfers their files. */
import { type Imported, type TemplateInfo, assertExportable } from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import type { Format } from "../models/inputs.ts";
import { unlessRefused } from "../models/lookups.ts";
import { contentBytes, templateName, templatePath } from "../models/templates.ts";
import { type Action, findRefusal, noSubject } from "./action.ts";
import { TEMPLATE } from "./templates.ts";

const download: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/export",
  route: "GET /v1/templates/{id}/export",
  label: "Export",
  transfer: "download",
  findObstacle: (template, { services }) =>
    findRefusal(() =>
      assertExportable(
        template,
        unlessRefused(() => services.artifacts.get(template.artifact_id)),
      ),
    ),
  describe: (template) => ({
    title: `Export ${templateName(template)}`,
    effects: [
      `One file has the definition and the root filesystem (${formatSize(contentBytes(template))} of files).`,
      "It is signed with a node's key; another cluster can import it on its status page or by command.",
      "It contains the create request with all environment variables, which may be secrets.",
      ...(template.kind === "snapshot"
        ? [
            "It also contains the sandbox's disk, and its memory with all its secrets. The download begins after the memory was hashed.",
          ]
        : []),
    ],
    verb: "Download bundle",
  }),
  toRequest: (_fields, { kind }) => ({ route: `GET /v1/${kind}s/{id}/export`, body: undefined }),
  done: () => "The bundle was exported.",
};

const LIST: Format = { read: (text) => text.match(/[^\s,]+/g)?.join(",") ?? "", expected: "" };

const upload: Action<undefined, Imported> = {
  on: noSubject("templates"),
  path: "/import",
  route: "POST /v1/import",
  isForOperators: true,
  label: "Import",
  isLong: true,
  transfer: "upload",
  describe: () => ({
    title: "Import a bundle",
    effects: [
      "A bundle is a template or snapshot as one signed file. All of it is verified before any of it is seen.",
    ],
    inputs: [
      { name: "display_name", label: "Name", hint: "Replaces the name in the bundle" },
      { name: "template_id", label: "Id", hint: "Replaces the id in the bundle" },
      { name: "new_id", label: "Under a new id", hint: "A random id", kind: "checkbox" },
      {
        name: "distribution_scope",
        label: "Nodes",
        hint: "Nodes that may have it. Blank means all",
        format: LIST,
      },
      {
        name: "trust",
        label: "Trusted keys",
        hint: "Keys of signers outside of this cluster. They gain full control over the content of your guests",
        format: LIST,
      },
    ],
  }),
  toRequest: (fields) => ({
    query: Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, String(value)])),
    body: undefined,
  }),
  done: (done) =>
    done.outcome === "accepted"
      ? { notice: "The bundle was verified.", path: `/ui/jobs/${done.job_id}` }
      : {
          notice:
            done.outcome === "present"
              ? "The cluster already had this bundle. Nothing was changed."
              : "The bundle was imported.",
          path: templatePath(done),
        },
};

export const BUNDLE_ACTIONS = { download, upload };
