/** The row by which a node settles a move after a crash. It is durable before anything changes. */
import { z } from "zod";
import { moveTicketSchema, type Catalog, type LocalWrite } from "../../../../domain/index.ts";
import { subjectSchema } from "./move-rpc.ts";

const PREFIX = "move/";

const rowSchema = z.object({ move: moveTicketSchema, subject: subjectSchema });
export type MoveRow = z.infer<typeof rowSchema>;

export const deletedRow = ({ move }: MoveRow): LocalWrite => ({
  table: "setting",
  key: PREFIX + move.move_id,
});

export const writeRow = (catalog: Catalog, { move, subject }: MoveRow): Promise<void> =>
  catalog.table("setting").put(PREFIX + move.move_id, { move, subject });

export const deleteRow = (catalog: Catalog, row: MoveRow): Promise<void> =>
  catalog.table("setting").delete(deletedRow(row).key);

export async function* readRows(catalog: Catalog): AsyncGenerator<MoveRow> {
  for await (const [, row] of catalog.table("setting").range({ prefix: PREFIX })) {
    yield rowSchema.parse(row);
  }
}
