import { evaluate, type Scope } from './hcl/evaluate.js'
import { type Block, type Body, type Expression, errorAt, type Value } from './hcl/syntax.js'
import { type Type, typeOf } from './hcl/types.js'
import { toBool, toNumber, toText, ValueError } from './hcl/values.js'

interface Declared {
  readonly block: Block
  readonly type: Type | null
}

/** A variable as `--list=variables` shows it. */
export interface ShownVariable {
  readonly name: string
  readonly type: string
  readonly value: string
  readonly description: string
}

/** The variables and other top-level names. Values that the caller set take precedence over those in the files. */
export class Variables {
  readonly #declared = new Map<string, Declared>()
  readonly #names = new Map<string, Expression>()
  readonly #values = new Map<string, Value>()
  readonly #evaluating = new Set<string>()

  constructor(
    private readonly o: {
      readonly scope: Scope
      readonly bodies: readonly Body[]
      /** Names that exist without a declaration. */
      readonly builtIn: Readonly<Record<string, string>>
      /** The value that the caller set; undefined if there is none. */
      readonly given: (name: string) => string | undefined
    },
  ) {
    for (const { attributes, blocks } of o.bodies) {
      for (const [name, e] of attributes) this.#names.set(name, e)
      for (const block of blocks) {
        if (block.type !== 'variable') continue
        const type = block.attributes.get('type')
        this.#declared.set(block.labels[0] ?? '', { block, type: type ? typeOf(type) : null })
      }
    }
  }

  value(name: string): Value | undefined {
    const builtIn = this.o.builtIn[name]
    if (builtIn !== undefined) return builtIn
    if (this.#values.has(name)) return this.#values.get(name)
    const declared = this.#declared.get(name)
    const other = this.#names.get(name)
    if (!declared && !other) return undefined
    if (this.#evaluating.has(name)) throw new ValueError(`the variable ${name} refers to itself`)
    this.#evaluating.add(name)
    const value = declared ? this.#read(name, declared) : evaluate(other!, this.o.scope)
    this.#evaluating.delete(name)
    this.#values.set(name, value)
    return value
  }

  #read(name: string, { block, type }: Declared): Value {
    const { given, scope } = this.o
    const at = (e: Expression | undefined, fn: () => Value): Value => {
      try {
        return fn()
      } catch (caught) {
        throw caught instanceof ValueError ? errorAt(e?.place ?? block.place, `${name}: ${caught.message}`) : caught
      }
    }
    const expression = block.attributes.get('default')
    const before = expression ? evaluate(expression, scope) : type ? null : ''
    const otherwise = at(expression, () => (type && before !== null ? type.convert(before) : before))
    // NAME_JSON sets the variable NAME with JSON, unless there is a variable of that name itself.
    const json = type && !this.#declared.has(`${name}_JSON`) ? given(`${name}_JSON`) : undefined
    if (json !== undefined) return at(undefined, () => type!.convert(fromJson(json)))
    const text = given(name)
    if (text === undefined) return otherwise
    return at(undefined, () => (type ? type.read(text) : convertLikeDefault(text, otherwise)))
  }

  /** Checks the conditions of the variables. */
  check(): void {
    for (const [name, { block }] of this.#declared) {
      this.value(name)
      for (const { type, attributes, place } of block.blocks) {
        const condition = attributes.get('condition')
        if (type !== 'validation' || !condition)
          throw errorAt(place, 'a variable may have validation { condition = ... }')
        if (toBool(evaluate(condition, this.o.scope))) continue
        const message = attributes.get('error_message')
        const reason = message ? toText(evaluate(message, this.o.scope)) : 'validation failed'
        throw errorAt(condition.place, `invalid value of ${name}: ${reason}`)
      }
    }
  }

  shown(): ShownVariable[] {
    return [...this.#declared].map(([name, { block, type }]) => {
      const value = this.value(name) ?? null
      const description = block.attributes.get('description')
      return {
        name,
        type: type?.text ?? '',
        value: value === null ? '<null>' : typeof value === 'object' ? JSON.stringify(value) : String(value),
        description: description ? toText(evaluate(description, this.o.scope)) : '',
      }
    })
  }
}

function fromJson(text: string): Value {
  try {
    return JSON.parse(text) as Value
  } catch (e) {
    throw new ValueError((e as Error).message)
  }
}

/** Converts a text to the type of the default value, for variables without a type. */
function convertLikeDefault(text: string, otherwise: Value): Value {
  if (typeof otherwise === 'number') return toNumber(text)
  if (typeof otherwise === 'boolean') return toBool(text)
  if (otherwise !== null && typeof otherwise === 'object')
    throw new ValueError('overriding a list or map requires a variable type, such as list(string)')
  return text
}
