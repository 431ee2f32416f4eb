import { MAX_DEPTH, TemplateError } from './error.js'
import { type Item, lex, type Token } from './lexer.js'

/** An argument, or the first word of a command. `path` has the fields that are chained to it. */
export type Operand = { readonly path: readonly string[] } & (
  | { readonly kind: 'dot' }
  | { readonly kind: 'literal'; readonly value: unknown }
  | { readonly kind: 'variable' | 'function'; readonly name: string }
  | { readonly kind: 'pipeline'; readonly pipeline: Pipeline }
)

/** Each command's value becomes the last argument of the next one. The result is stored in `variables`. */
export interface Pipeline {
  readonly variables: readonly string[]
  /** `=` instead of `:=`. */
  readonly isAssignment: boolean
  readonly commands: readonly (readonly Operand[])[]
}

/** An `if`, `range` or `with`. */
export interface Branch {
  readonly kind: 'if' | 'range' | 'with'
  readonly line: number
  readonly pipeline: Pipeline
  readonly body: readonly Node[]
  readonly otherwise: readonly Node[]
}

/** A part of a template. */
export type Node =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'break' | 'continue' }
  | { readonly kind: 'action'; readonly line: number; readonly pipeline: Pipeline }
  | { readonly kind: 'template'; readonly line: number; readonly name: string; readonly pipeline: Pipeline | null }
  | Branch

/** A parsed template, and those that it defines. */
export interface Tree {
  readonly nodes: readonly Node[]
  readonly defined: ReadonlyMap<string, readonly Node[]>
}

/** Parses a template. `checkFunction` throws for a name that is not a function of the environment. @throws TemplateError */
export const parse = (source: string, checkFunction: (name: string) => void): Tree =>
  new Parser(lex(source), checkFunction).parse()

const KEYWORDS = new Set(['block', 'break', 'continue', 'define', 'else', 'end', 'if', 'range', 'template', 'with'])

const isBlank = (nodes: readonly Node[]): boolean => nodes.every((n) => n.kind === 'text' && n.text.trim() === '')

class Parser {
  readonly #defined = new Map<string, readonly Node[]>()
  #nextItem = 0
  /** The remaining tokens of the present action, the next one last. */
  #tokens: Token[] = []
  #line = 1
  /** The variables of each enclosing block, the innermost last. */
  #scopes = [new Set(['$'])]
  #loops = 0
  #depth = 0

  constructor(
    private readonly items: readonly Item[],
    private readonly checkFunction: (name: string) => void,
  ) {}

  parse(): Tree {
    try {
      const { nodes, end } = this.#list()
      if (end) throw new TemplateError(`an "${end}" without an "if", "range" or "with"`)
      return { nodes, defined: this.#defined }
    } catch (e) {
      if (e instanceof TemplateError) e.line ||= this.#line
      throw e
    }
  }

  /** Parses up to the end of the template, or up to and including the word `else` or `end`. */
  #list(): { readonly nodes: Node[]; readonly end: 'else' | 'end' | null } {
    const nodes: Node[] = []
    while (this.#nextItem < this.items.length) {
      const item = this.items[this.#nextItem++]!
      if (typeof item === 'string') {
        nodes.push({ kind: 'text', text: item })
        continue
      }
      const { line } = item
      this.#line = line
      this.#tokens = [...item.tokens].reverse()
      const word = KEYWORDS.has(this.#peek()) ? this.#tokens.pop()!.text : ''
      if (word === 'else' || word === 'end') return { nodes, end: word }
      if (word === 'if' || word === 'range' || word === 'with') nodes.push(this.#nested(() => this.#branch(word)))
      else if (word === 'define' || word === 'block' || word === 'template') nodes.push(...this.#template(word))
      else if (word === 'break' || word === 'continue') {
        if (this.#loops === 0) throw new TemplateError(`a "${word}" outside of a "range"`)
        nodes.push({ kind: word })
      } else nodes.push({ kind: 'action', line, pipeline: this.#pipeline(1) })
      this.#endOfAction()
    }
    return { nodes, end: null }
  }

  #branch(kind: Branch['kind']): Branch {
    const line = this.#line
    this.#scopes.push(new Set())
    const pipeline = this.#pipeline(kind === 'range' ? 2 : 1)
    this.#endOfAction()
    if (kind === 'range') this.#loops++
    const { nodes: body, end } = this.#list()
    if (kind === 'range') this.#loops--
    if (end === null) throw this.#noEnd(kind, line)
    let otherwise: readonly Node[] = []
    if (end === 'else') {
      const chained = this.#peek()
      // "else if" and "else with" share their "end" with this block.
      if (chained === 'if' || chained === 'with') {
        this.#tokens.pop()
        otherwise = [this.#nested(() => this.#branch(chained))]
      } else otherwise = this.#upToEnd(kind, line)
    }
    this.#scopes.pop()
    return { kind, line, pipeline, body, otherwise }
  }

  #upToEnd(keyword: string, line: number): Node[] {
    this.#endOfAction()
    const { nodes, end } = this.#list()
    if (end === 'else') throw new TemplateError('expected "end", found "else"')
    if (end === null) throw this.#noEnd(keyword, line)
    return nodes
  }

  #noEnd(keyword: string, line: number): Error {
    return Object.assign(new TemplateError(`"${keyword}" has no "end"`), { line })
  }

  /** A `block` is a `define` and a `template` in one. */
  #template(word: 'define' | 'block' | 'template'): Node[] {
    const line = this.#line
    const token = this.#tokens.pop()
    const name = token?.kind === 'literal' ? token.value : null
    if (typeof name !== 'string') throw new TemplateError(`"${word}" needs a name in quotes`)
    if (word === 'define' && this.#depth > 0) throw new TemplateError('"define" is only allowed at the top level')
    const hasPipeline = word === 'block' || (word === 'template' && this.#tokens.length > 0)
    const pipeline = hasPipeline ? this.#pipeline(1) : null
    if (word !== 'template') {
      const [scopes, loops] = [this.#scopes, this.#loops]
      this.#scopes = [new Set(['$'])]
      this.#loops = 0
      const nodes = this.#nested(() => this.#upToEnd(word, line))
      this.#scopes = scopes
      this.#loops = loops
      const earlier = this.#defined.get(name)
      if (!earlier || isBlank(earlier)) this.#defined.set(name, nodes)
      else if (!isBlank(nodes)) throw new TemplateError(`multiple definition of template "${name}"`)
    }
    return word === 'define' ? [] : [{ kind: 'template', line, name, pipeline }]
  }

  #pipeline(maxVariables: 1 | 2): Pipeline {
    const variables: string[] = []
    let isAssignment = false
    const count = maxVariables === 2 && this.#peek(1) === ',' ? 2 : 1
    const names = [this.#tokens.at(-1), this.#tokens.at(-3)].slice(0, count)
    if (names.every((t) => t?.kind === 'variable') && [':=', '='].includes(this.#peek(2 * count - 1))) {
      isAssignment = this.#tokens.splice(-2 * count)[0]!.text === '='
      variables.push(...names.map((t) => t!.text))
    }
    const commands = [this.#command()]
    while (this.#peek() === '|') {
      this.#tokens.pop()
      const command = this.#command()
      if (command[0]!.kind !== 'function' && command[0]!.path.length === 0)
        throw new TemplateError('a pipe must be followed by a function')
      commands.push(command)
    }
    for (const name of variables)
      if (isAssignment) this.#checkVariable(name)
      else this.#scopes.at(-1)!.add(name)
    return { variables, isAssignment, commands }
  }

  #command(): Operand[] {
    const operands: Operand[] = []
    while (!['', '|', ')'].includes(this.#peek())) operands.push(this.#operand())
    if (operands.length === 0) throw new TemplateError('a command is empty')
    return operands
  }

  #operand(): Operand {
    const token = this.#tokens.pop()!
    const { text } = token
    if (token.kind === 'literal') return { kind: 'literal', value: token.value, path: [] }
    if (token.kind === 'fields') return { kind: 'dot', path: text.split('.').filter(Boolean) }
    if (token.kind === 'variable') {
      this.#checkVariable(text)
      return { kind: 'variable', name: text, path: this.#chain() }
    }
    if (token.kind === 'identifier' && !KEYWORDS.has(text)) {
      if (text !== 'and' && text !== 'or') this.checkFunction(text)
      return { kind: 'function', name: text, path: this.#chain() }
    }
    if (text !== '(') throw new TemplateError(`unexpected "${text}"`)
    const pipeline = this.#nested(() => this.#pipeline(1))
    if (this.#tokens.pop()?.text !== ')') throw new TemplateError('a parenthesis is not closed')
    return { kind: 'pipeline', pipeline, path: this.#chain() }
  }

  #chain(): string[] {
    const next = this.#tokens.at(-1)
    return next?.kind === 'fields' && next.isAdjacent ? this.#tokens.pop()!.text.split('.').filter(Boolean) : []
  }

  #checkVariable(name: string): void {
    if (!this.#scopes.some((scope) => scope.has(name))) throw new TemplateError(`undefined variable "${name}"`)
  }

  /** The text of a following token; "" at the end of the action. */
  #peek(ahead = 0): string {
    return this.#tokens.at(-1 - ahead)?.text ?? ''
  }

  #endOfAction(): void {
    const token = this.#tokens.at(-1)
    // A literal is not shown, since it may be part of a secret.
    if (token) throw new TemplateError(`unexpected ${token.kind === 'literal' ? 'constant' : `"${token.text}"`}`)
  }

  #nested<T>(read: () => T): T {
    if (++this.#depth > MAX_DEPTH) throw new TemplateError(`it is nested more than ${MAX_DEPTH} levels deep`)
    const result = read()
    this.#depth--
    return result
  }
}
