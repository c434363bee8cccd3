export const MUTANTS: readonly {
  readonly name: string;
  readonly file: string;
  readonly find: string;
  readonly scenario: string;
}[];
