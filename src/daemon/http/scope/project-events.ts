/** Events as a project sees them: those of what it owns, and of shared templates. */
import {
  splitName,
  templateSeenBy,
  type ChangeEvent,
  type EventService,
} from "../../../domain/index.ts";
import type { ProjectScope } from "./project-scope.ts";

function seenBy(project: string, event: ChangeEvent): ChangeEvent | undefined {
  const { type, subject, data } = event;
  if (event.project !== project) {
    if (event.shared !== true) return undefined;
    const isRecord = type === "template" && data["deleted"] !== true;
    return isRecord ? { ...event, data: templateSeenBy(project, data) } : event;
  }
  if (type !== "tag") return event;
  const { name } = splitName(subject);
  return { ...event, subject: name, data: "name" in data ? { ...data, name } : data };
}

export function projectEvents({ project, services: { events } }: ProjectScope): EventService {
  return {
    subscribe: (listener) =>
      events.subscribe((event) => {
        const seen = seenBy(project, event);
        if (seen !== undefined) listener(seen);
      }),
    since: (id) => events.since(id, project)?.flatMap((event) => seenBy(project, event) ?? []),
    lastId: () => events.lastId(),
  };
}
