/** What can be done with several rows of a list at once. */
import type { Role } from "../../domain/index.ts";

export interface SelectionAction {
  readonly verb: string;
  readonly role: Role;
  readonly effect: string;
}

interface SelectableList {
  /** In commands and sentences. */
  readonly noun: string;
  /** By the last part of the address, which is also the command. */
  readonly actions: Readonly<Record<string, SelectionAction>>;
}

const deletion = (role: Role, effect: string) => ({ delete: { verb: "Delete", role, effect } });

export const SELECTABLE = {
  sandboxes: {
    noun: "sandbox",
    actions: {
      pause: {
        verb: "Pause",
        role: "use",
        effect: "Their memory is saved, and their processes end.",
      },
      resume: { verb: "Resume", role: "use", effect: "They continue where they were paused." },
      stop: {
        verb: "Stop",
        role: "use",
        effect: "Their processes end. Their disks are kept, unless they were started with --rm.",
      },
      move: {
        verb: "Move",
        role: "use",
        effect: "They continue on another node, with their volumes.",
      },
      ...deletion("use", "They end at once, and their memory and disks are lost. Volumes stay."),
    },
  },
  templates: {
    noun: "template",
    actions: deletion("write", "Those that are protected or in use stay."),
  },
  snapshots: {
    noun: "snapshot",
    actions: deletion("write", "Those that are protected or in use stay."),
  },
  volumes: {
    noun: "volume",
    actions: deletion("write", "Everything in them is lost. Those in use stay."),
  },
} as const satisfies Record<string, SelectableList>;
export type ListName = keyof typeof SELECTABLE;

/** Every action with its address below `/ui`. */
export const SELECTION_ACTIONS = (Object.keys(SELECTABLE) as ListName[]).flatMap((list) =>
  Object.entries<SelectionAction>(SELECTABLE[list].actions).map(([name, action]) => ({
    ...action,
    list,
    name,
    path: `/selected/${list}/${name}`,
  })),
);
