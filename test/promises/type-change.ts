/** Finds what a TypeScript program loses when one module's declarations replace another's. */
import ts from "typescript";

/** A program passes an `argument`, and gets a `result`. Of an `unknown` use, only names count. */
type Use = "argument" | "result" | "unknown";

const { SymbolFlags, TypeFlags, SignatureKind } = ts;
const listVariants = (type: ts.Type): readonly ts.Type[] => (type.isUnion() ? type.types : [type]);
const isObject = ({ flags }: ts.Type) =>
  (flags & (TypeFlags.Object | TypeFlags.Intersection)) !== 0;
const isRequired = (field: ts.Symbol | undefined) =>
  field !== undefined && (field.flags & SymbolFlags.Optional) === 0;
const below = (path: string, losses: readonly string[]) => losses.map((loss) => path + loss);

/**
 * The compiler's own assignability does not fit: it accepts the loss of an optional field, and
 * refuses a result with a further choice, such as a new error code.
 */
class TypeChange {
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  /** The earlier types that are being compared, because types refer to themselves. */
  readonly #open = new Set<ts.Type>();

  constructor(program: ts.Program) {
    this.#program = program;
    this.#checker = program.getTypeChecker();
  }

  compareModules(then: ts.Symbol, now: ts.Symbol): string[] {
    const checker = this.#checker;
    const resolve = (symbol: ts.Symbol) =>
      symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    const present = new Map(checker.getExportsOfModule(now).map((one) => [one.name, resolve(one)]));
    return checker.getExportsOfModule(then).flatMap((exported) => {
      const { name } = exported;
      const [had, has] = [resolve(exported), present.get(name)];
      if (has === undefined) return [`${name} is gone`];
      if (had.flags & SymbolFlags.Module) return below(`${name}.`, this.compareModules(had, has));
      if (had.flags & SymbolFlags.Value)
        return below(name, this.#compareSymbols(had, has, "result"));
      const declared = (symbol: ts.Symbol) => checker.getDeclaredTypeOfSymbol(symbol);
      return below(name, this.#compare(declared(had), declared(has), "unknown"));
    });
  }

  #compareSymbols(had: ts.Symbol, has: ts.Symbol, use: Use): string[] {
    const checker = this.#checker;
    return this.#compare(checker.getTypeOfSymbol(had), checker.getTypeOfSymbol(has), use);
  }

  #compare(had: ts.Type, has: ts.Type, use: Use): string[] {
    // Generic types have no fields until they are used, so the release's program covers them.
    if (had === has || had.flags & TypeFlags.Instantiable || this.#open.has(had)) return [];
    const checker = this.#checker;
    this.#open.add(had);
    const lost = listVariants(had).flatMap((variant) => {
      const refusal = [` no longer allows ${checker.typeToString(variant)}`];
      if (!isObject(variant))
        return use !== "argument" || checker.isTypeAssignableTo(variant, has) ? [] : refusal;
      const choices = listVariants(has)
        .filter(isObject)
        .map((choice) => this.#compareObjects(variant, choice, use));
      return choices.sort((a, b) => a.length - b.length)[0] ?? refusal;
    });
    this.#open.delete(had);
    const isExpected = (variant: ts.Type) =>
      (isObject(variant) && listVariants(had).some(isObject)) ||
      checker.isTypeAssignableTo(variant, checker.getBaseTypeOfLiteralType(had));
    const added = use === "result" ? listVariants(has).filter((one) => !isExpected(one)) : [];
    return [...lost, ...added.map((variant) => ` may be ${checker.typeToString(variant)} now`)];
  }

  #compareObjects(had: ts.Type, has: ts.Type, use: Use): string[] {
    if (had === has) return [];
    if (this.#isBuiltIn(had)) return this.#compareBuiltIn(had, has, use);
    const lost = had.getProperties().flatMap((field) => {
      const { name } = field;
      if (name.startsWith("#") || name === "prototype") return [];
      // `getProperty` does not find a member whose key is a symbol.
      const next = has.getProperty(name) ?? has.getProperties().find((own) => own.name === name);
      return below(`.${name}`, next ? this.#compareSymbols(field, next, use) : [" is gone"]);
    });
    const required = (use === "argument" ? has.getProperties() : [])
      .filter((field) => isRequired(field) && !isRequired(had.getProperty(field.name)))
      .map(({ name }) => `.${name} is required now`);
    const [values, nextValues = this.#checker.getNeverType()] = [had, has].map((type) =>
      type.getStringIndexType(),
    );
    const ofValues = values ? below(".*", this.#compare(values, nextValues, use)) : [];
    return [...lost, ...required, ...ofValues, ...this.#compareCalls(had, has, use)];
  }

  /** True for arrays, promises and the language's other interfaces. */
  #isBuiltIn(type: ts.Type): boolean {
    const isStandard = (node: ts.Node) =>
      ts.isInterfaceDeclaration(node) &&
      this.#program.isSourceFileDefaultLibrary(node.getSourceFile());
    return (
      this.#checker.isTupleType(type) || type.getSymbol()?.declarations?.some(isStandard) === true
    );
  }

  #compareBuiltIn(had: ts.Type, has: ts.Type, use: Use): string[] {
    const checker = this.#checker;
    const areLists = checker.isArrayLikeType(had) && checker.isArrayLikeType(has);
    if (!areLists && had.getSymbol() !== has.getSymbol())
      return [` is no ${checker.typeToString(had)} now`];
    const [item, next] = [had, has].map(
      (type) => checker.getTypeArguments(type as ts.TypeReference)[0],
    );
    return item && next ? this.#compare(item, next, use) : [];
  }

  #compareCalls(had: ts.Type, has: ts.Type, use: Use): string[] {
    const checker = this.#checker;
    // The library calls a function that a program has passed, so the uses are reversed there.
    const [input, output]: [Use, Use] =
      use === "argument" ? ["result", "argument"] : ["argument", "result"];
    const countRequired = (call: ts.Signature) =>
      call.declaration?.parameters.filter(
        (node) => ts.isParameter(node) && !node.questionToken && !node.dotDotDotToken,
      ).length ?? 0;
    return [SignatureKind.Call, SignatureKind.Construct].flatMap((kind) => {
      const [call, next] = [had, has].map((type) => checker.getSignaturesOfType(type, kind)[0]);
      if (call === undefined) return [];
      if (next === undefined) return ["() is gone"];
      if (call.typeParameters !== undefined) return [];
      const lost = call.parameters.flatMap((parameter, index) => {
        const now = next.parameters[index];
        return below(
          `(${parameter.name})`,
          now ? this.#compareSymbols(parameter, now, input) : [" is gone"],
        );
      });
      if (input === "argument" && countRequired(next) > countRequired(call))
        lost.push("() needs more arguments now");
      return [
        ...lost,
        ...below("()", this.#compare(call.getReturnType(), next.getReturnType(), output)),
      ];
    });
  }
}

/** Takes the paths of two declaration files. */
export function findTypeLosses(then: string, now: string): string[] {
  const program = ts.createProgram([then, now], {
    strict: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2022,
    types: [],
  });
  const toModule = (path: string) =>
    program.getTypeChecker().getSymbolAtLocation(program.getSourceFile(path)!)!;
  return new TypeChange(program).compareModules(toModule(then), toModule(now));
}
