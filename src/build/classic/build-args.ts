/**
 * Arguments that every build may be given, for its proxies. They are left out of the image unless ARG names them, since
 * where somebody builds must not change the result.
 */
const PREDEFINED: readonly string[] = [
  'HTTP_PROXY',
  'http_proxy',
  'HTTPS_PROXY',
  'https_proxy',
  'FTP_PROXY',
  'ftp_proxy',
  'NO_PROXY',
  'no_proxy',
]

type Values = ReadonlyMap<string, string | null>

/**
 * The arguments of the request, and ARG's defaults for those that it does not have. Each stage has values of its own;
 * `forStage` begins the next one.
 */
export class BuildArgs {
  /** The ARGs of this stage by name; null for those without a default. */
  readonly #declared = new Map<string, string | null>()

  private constructor(
    private readonly given: Values,
    private readonly globals: Map<string, string | null>,
    /** The arguments that were used. All stages share it, so that one that was named anywhere counts. */
    private readonly used: Set<string>,
  ) {}

  static fromRequest(given: Readonly<Record<string, string | null>>): BuildArgs {
    return new BuildArgs(new Map(Object.entries(given)), new Map(), new Set())
  }

  /** The arguments for the next stage. It knows those from before the first FROM only if it repeats the ARG itself. */
  forStage(): BuildArgs {
    return new BuildArgs(this.given, this.globals, this.used)
  }

  declare(name: string, value: string | null): void {
    this.#declared.set(name, value)
    this.used.add(name)
  }

  declareGlobal(name: string, value: string | null): void {
    this.declare(name, value)
    this.globals.set(name, value)
  }

  /** The values that FROM may use. */
  globalValues(): Map<string, string> {
    return this.#valuesOf(this.globals)
  }

  /** The values that this stage's instructions may use. */
  values(): Map<string, string> {
    return this.#valuesOf(this.#declared)
  }

  #valuesOf(declared: Values): Map<string, string> {
    const values = new Map<string, string>()
    for (const name of [...declared.keys(), ...PREDEFINED]) {
      const value = this.given.get(name) ?? declared.get(name) ?? this.globals.get(name)
      if (value != null) values.set(name, value)
    }
    return values
  }

  /** NAME=VALUE of the arguments that the environment does not set. The environment takes precedence. */
  notOverriddenBy(environment: ReadonlyMap<string, string>): string[] {
    return [...this.values()].filter(([name]) => !environment.has(name)).map(([name, value]) => `${name}=${value}`)
  }

  /** Whether the argument is part of a step's cache key. */
  isInCacheKey(name: string): boolean {
    return this.#declared.has(name) || !PREDEFINED.includes(name)
  }

  /** Arguments that were given and that no ARG names. */
  unused(): string[] {
    return [...this.given.keys()].filter((name) => !this.used.has(name) && !PREDEFINED.includes(name))
  }
}
