/**
 * Gives each project its own uploads. Some clients choose an upload's name freely, so with shared
 * names one project could replace the files that another builds with.
 */
import { projectUploadName } from "../../control/builds/uploads.ts";
import type { AppDeps } from "../kit/ports.ts";

type Uploads = NonNullable<AppDeps["uploads"]>;

export function projectUploads(uploads: Uploads, project: string): Uploads {
  const stored = (name: string): string => projectUploadName(project, name);
  const { cluster } = uploads;
  return {
    own: (name) => uploads.own(stored(name)),
    has: (name) => uploads.has(stored(name)),
    read: (name) => uploads.read(stored(name)),
    receive: (name, body, options) =>
      uploads.receive(name, body, { storeAs: stored(name), project, ...options }),
    cluster: cluster && {
      list: async (wanted = project) =>
        wanted === project ? cluster.list(project) : { items: [], unanswered: [] },
      delete: (name, label) => cluster.delete(stored(name), label),
    },
  };
}
