import { AppError } from "./errors.ts";

/** Maps each state to the events that it accepts and the states they lead to. */
export type MachineTable = Readonly<Record<string, Readonly<Record<string, string>>>>;

export interface Machine<T extends MachineTable> {
  readonly name: string;
  readonly table: T;
  /**
   * @throws AppError wrong_status {subject, actual, event, allowed} unless the table has the pair
   */
  next(subject: string, state: keyof T & string, event: string): keyof T & string;
  isTerminal(state: keyof T & string): boolean;
}

/** Defines a state machine. `npm run docs` prints it as mermaid into docs/reference/states.md. */
export function defineMachine<const T extends MachineTable>(name: string, table: T): Machine<T> {
  return {
    name,
    table,
    next(subject, state, event) {
      const target = table[state]?.[event];
      if (target === undefined) {
        throw new AppError(
          "wrong_status",
          `${subject} is ${state}, which does not allow "${event}"`,
          {
            meta: { subject, actual: state, event, allowed: Object.keys(table[state] ?? {}) },
          },
        );
      }
      return target;
    },
    isTerminal: (state) => Object.keys(table[state] ?? {}).length === 0,
  };
}

/** Renders a machine as mermaid, with states and events in the order of the table. */
export function toMermaid(machine: { readonly table: MachineTable }): string {
  const lines = ["stateDiagram-v2"];
  for (const [state, events] of Object.entries(machine.table)) {
    if (Object.keys(events).length === 0) lines.push(`  ${state} --> [*]`);
    for (const [event, target] of Object.entries(events)) {
      lines.push(`  ${state} --> ${target}: ${event}`);
    }
  }
  return lines.join("\n");
}
