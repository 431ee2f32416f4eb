import { isTrue, type TemplateFunction } from './builtins.js'
import { MAX_DEPTH, TemplateError } from './error.js'
import { show, sortedEntries, typeName } from './format.js'
import type { Branch, Node, Operand, Pipeline, Tree } from './parser.js'

/** What an execution can use, and its limits. */
export interface Environment {
  readonly functions: Readonly<Record<string, TemplateFunction>>
  /** Reads the field `path[index]` of `receiver`. @throws TemplateError if that is an error for this kind of data */
  readonly field: (receiver: unknown, path: readonly string[], index: number) => unknown
  /** The longest output, in UTF-8. */
  readonly maxBytes: number
  /** Each node, operand and iteration is a step, and so are every `CHARACTERS_PER_STEP` that a function handles. */
  readonly maxSteps: number
  /** Executes both branches of an `if` and every `else`, to find errors that other values would cause. */
  readonly takesAllBranches?: boolean
}

const CHARACTERS_PER_STEP = 16
const MAX_ARGUMENTS = 10_000

/** Applies a parsed template to a value. @throws TemplateError */
export const execute = (tree: Tree, value: unknown, environment: Environment): string =>
  new Execution(tree, environment).run(value)

interface Scope {
  readonly variables: Map<string, unknown>
  readonly outer: Scope | null
}

/** How a list of nodes ended. */
type Jump = 'break' | 'continue' | null

const scopeIn = (outer: Scope): Scope => ({ variables: new Map(), outer })
const rootScope = (dot: unknown): Scope => ({ variables: new Map([['$', dot]]), outer: null })

class Execution {
  #out = ''
  #bytes = 0
  #steps = 0
  #depth = 0
  #calls = 0
  #line = 0

  constructor(
    private readonly tree: Tree,
    private readonly environment: Environment,
  ) {}

  run(value: unknown): string {
    try {
      this.#list(this.tree.nodes, value, rootScope(value))
      return this.#out
    } catch (e) {
      if (e instanceof TemplateError) e.line ||= this.#line
      throw e
    }
  }

  #list(nodes: readonly Node[], dot: unknown, scope: Scope): Jump {
    if (++this.#depth > MAX_DEPTH) throw new TemplateError(`exceeded maximum template depth (${MAX_DEPTH})`)
    let jump: Jump = null
    for (const node of nodes) {
      jump = this.#node(node, dot, scope)
      if (jump) break
    }
    this.#depth--
    return jump
  }

  #node(node: Node, dot: unknown, scope: Scope): Jump {
    this.#count(1)
    if ('line' in node) this.#line = node.line
    switch (node.kind) {
      case 'text':
        this.#write(node.text)
        return null
      case 'break':
      case 'continue':
        return node.kind
      case 'action': {
        const value = this.#pipeline(node.pipeline, dot, scope)
        if (node.pipeline.variables.length === 0) this.#write(show(value))
        return null
      }
      case 'template': {
        const nodes = this.tree.defined.get(node.name)
        if (!nodes) throw new TemplateError(`template "${node.name}" not defined`)
        const value = node.pipeline ? this.#pipeline(node.pipeline, dot, scope) : undefined
        this.#calls++
        this.#list(nodes, value, rootScope(value))
        this.#calls--
        return null
      }
      case 'range':
        return this.#range(node, dot, scopeIn(scope))
      default:
        return this.#condition(node, dot, scopeIn(scope))
    }
  }

  /** Not in a called template, whose recursion would never end. */
  get #takesAllBranches(): boolean {
    return this.environment.takesAllBranches === true && this.#calls === 0
  }

  #condition({ kind, pipeline, body, otherwise }: Branch, dot: unknown, scope: Scope): Jump {
    const value = this.#pipeline(pipeline, dot, scope)
    const isMet = isTrue(value)
    // The body of a `with` cannot be executed without its value.
    if (this.#takesAllBranches && (isMet || kind === 'if')) this.#list(isMet ? otherwise : body, dot, scope)
    return isMet ? this.#list(body, kind === 'with' ? value : dot, scope) : this.#list(otherwise, dot, scope)
  }

  #range({ pipeline, body, otherwise }: Branch, dot: unknown, scope: Scope): Jump {
    let isEmpty = true
    for (const [key, element] of elementsOf(this.#pipeline(pipeline, dot, scope))) {
      isEmpty = false
      this.#count(1)
      this.#store(pipeline, pipeline.variables.length === 2 ? [key, element] : [element], scope)
      if (this.#list(body, element, scopeIn(scope)) === 'break') break
    }
    return isEmpty || this.#takesAllBranches ? this.#list(otherwise, dot, scope) : null
  }

  #pipeline(pipeline: Pipeline, dot: unknown, scope: Scope): unknown {
    let piped: unknown[] = []
    for (const command of pipeline.commands) piped = [this.#command(command, piped, dot, scope)]
    this.#store(pipeline, piped, scope)
    return piped[0]
  }

  #store({ variables, isAssignment }: Pipeline, values: readonly unknown[], scope: Scope): void {
    for (const [i, name] of variables.entries())
      (isAssignment ? this.#scopeOf(name, scope) : scope).variables.set(name, values[i])
  }

  #scopeOf(name: string, innermost: Scope): Scope {
    for (let scope: Scope | null = innermost; scope; scope = scope.outer) if (scope.variables.has(name)) return scope
    throw new TemplateError(`undefined variable "${name}"`)
  }

  /** `piped` has the value of the command before, if there is one. */
  #command(command: readonly Operand[], piped: readonly unknown[], dot: unknown, scope: Scope): unknown {
    this.#count(1)
    const [first, ...operands] = command as [Operand, ...Operand[]]
    const isCall = first.kind === 'function' && first.path.length === 0
    if (isCall && (first.name === 'and' || first.name === 'or')) {
      if (operands.length + piped.length === 0) throw wrongCount(first.name, 1, 0)
      let value: unknown
      for (const operand of operands) {
        value = this.#command([operand], [], dot, scope)
        if (isTrue(value) === (first.name === 'or')) return value
      }
      return piped.length > 0 ? piped[0] : value
    }
    const args = [...operands.map((operand) => this.#command([operand], [], dot, scope)), ...piped]
    if (isCall) return this.#call(first.name, this.environment.functions[first.name]!, args)
    let value = this.#receiver(first, dot, scope)
    for (const [index, name] of first.path.entries()) {
      this.#count(1)
      value = this.environment.field(value, first.path, index)
      // A field that holds a function is a method. Only the last one of a chain gets arguments.
      if (typeof value === 'function') {
        const given = index === first.path.length - 1 ? args.splice(0) : []
        value = this.#call(name, value as TemplateFunction, given)
      }
    }
    if (args.length > 0) throw new TemplateError("can't give argument to non-function")
    return value
  }

  #receiver(operand: Operand, dot: unknown, scope: Scope): unknown {
    switch (operand.kind) {
      case 'dot':
        return dot
      case 'literal':
        return operand.value
      case 'variable':
        return this.#scopeOf(operand.name, scope).variables.get(operand.name)
      case 'function':
        return this.#command([{ ...operand, path: [] }], [], dot, scope)
      case 'pipeline':
        return this.#pipeline(operand.pipeline, dot, scope)
    }
  }

  #call(name: string, fn: TemplateFunction, args: readonly unknown[]): unknown {
    if (args.length < fn.length) throw wrongCount(name, fn.length, args.length)
    if (args.length > MAX_ARGUMENTS) throw new TemplateError(`${name} has more than ${MAX_ARGUMENTS} arguments`)
    for (const arg of args) this.#countSize(arg)
    const result = fn(...args)
    this.#countSize(result)
    return result
  }

  #countSize(value: unknown): void {
    if (typeof value === 'string') this.#count(value.length / CHARACTERS_PER_STEP)
    else if (typeof value === 'object' && value !== null) this.#count(Object.keys(value).length)
  }

  #count(steps: number): void {
    this.#steps += steps
    const { maxSteps } = this.environment
    if (this.#steps > maxSteps) throw new TemplateError(`it takes more than ${maxSteps} steps`)
  }

  #write(text: string): void {
    this.#bytes += Buffer.byteLength(text)
    const { maxBytes } = this.environment
    if (this.#bytes > maxBytes) throw new TemplateError(`it is longer than ${maxBytes} bytes when expanded`)
    this.#out += text
  }
}

const wrongCount = (name: string, wanted: number, got: number): Error =>
  new TemplateError(`wrong number of args for ${name}: want at least ${wanted} got ${got}`)

/** The keys and elements that `range` visits. A nil value has none. */
function* elementsOf(value: unknown): Generator<readonly [unknown, unknown]> {
  if (Array.isArray(value)) yield* value.entries()
  else if (Number.isInteger(value)) for (let i = 0; i < (value as number); i++) yield [i, i]
  else if (typeof value === 'object') yield* sortedEntries(value ?? {})
  else if (isTrue(value)) throw new TemplateError(`range can't iterate over a value of type ${typeName(value)}`)
}
