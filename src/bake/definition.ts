// The contents of all bake files together: variables and functions, targets with their matrices, and groups.

import { Exit } from '../common/exit.js'
import { evaluate, type HclFunction, type Scope, within } from './hcl/evaluate.js'
import { FUNCTIONS } from './hcl/functions/index.js'
import { resetLimits } from './hcl/limits.js'
import { type Block, type Body, type Expression, errorAt, type Value } from './hcl/syntax.js'
import { isList, isMap, toStrings, toText, ValueError } from './hcl/values.js'
import { FIELDS, type FieldName, fieldValue, isField, merged, type Target, UNSUPPORTED } from './target.js'
import { Variables } from './variables.js'

/** A group of targets. */
export interface Group {
  readonly description?: string
  readonly targets: readonly string[]
}

/** What the bake files define. */
export interface Definition {
  readonly targets: ReadonlyMap<string, Target>
  readonly groups: ReadonlyMap<string, Group>
  readonly variables: Variables
}

/** A target defined by a block. With a matrix, a block defines several. */
interface TargetBlock {
  readonly block: Block
  readonly name: string
  readonly scope: Scope
}

const NAME = /^[a-zA-Z0-9_-]+$/
const BLOCKS = ['target', 'group', 'variable', 'function']

function checkName(name: string, block: Block): string {
  if (!NAME.test(name))
    throw errorAt(block.place, `invalid name "${name}": only letters, digits, "_" and "-" are allowed; use sanitize()`)
  return name
}

class DefinitionReader implements Scope {
  readonly #bodies: readonly Body[]
  readonly #variables: Variables
  readonly #functions = new Map<string, HclFunction>()
  /** Targets by the name of their block, in the order of the files. */
  readonly #targetBlocks = new Map<string, TargetBlock[]>()
  readonly #values = new Map<string, Value>()
  readonly #evaluating = new Set<string>()
  readonly #renamed = new Map<string, string[]>()

  constructor(bodies: readonly Body[], variables: (scope: Scope) => Variables) {
    this.#bodies = bodies
    this.#variables = variables(this)
  }

  variable(name: string): Value | undefined {
    return name === 'target' ? this.#allTargets() : this.#variables.value(name)
  }

  function(name: string): HclFunction | undefined {
    return this.#functions.get(name) ?? FUNCTIONS.get(name)
  }

  read(): Definition {
    for (const body of this.#bodies)
      for (const block of body.blocks) {
        if (!BLOCKS.includes(block.type))
          throw errorAt(block.place, `unsupported block type "${block.type}": use ${BLOCKS.join(', ')}`)
        if (block.labels.length !== 1) throw errorAt(block.place, `"${block.type}" needs one name`)
        if (block.type === 'function') this.#declare(block)
      }
    for (const block of this.#blocks('target')) this.#expand(block)
    const groups = new Map<string, Group>([...this.#renamed].map(([name, targets]) => [name, { targets }]))
    for (const block of this.#blocks('group')) {
      const group = this.#group(block)
      const name = checkName(block.labels[0]!, block)
      groups.set(name, { ...group, targets: [...new Set([...(groups.get(name)?.targets ?? []), ...group.targets])] })
    }
    const targets = new Map([...this.#targetBlocks.keys()].map((name) => [name, this.#target(name)]))
    this.#variables.check()
    return { targets, groups, variables: this.#variables }
  }

  #blocks(type: string): Block[] {
    return this.#bodies.flatMap((b) => b.blocks.filter((block) => block.type === type))
  }

  /** Declares a function: `function "add1" { params = [n], result = n + 1 }`. */
  #declare(block: Block): void {
    const [name] = block.labels as [string]
    const { params, variadic_params: rest, result } = Object.fromEntries(block.attributes) as Record<string, Expression>
    if (!params || !result) throw errorAt(block.place, `the function ${name} needs params and result`)
    const names = params.kind === 'list' ? params.items.map(nameOf) : [nameOf(params)]
    this.#functions.set(name, (...args) => {
      if (args.length < names.length || (!rest && args.length > names.length))
        throw new ValueError(`expected ${names.length} arguments, got ${args.length}`)
      if (this.#evaluating.size > CALLS_MAX) throw new ValueError('maximum function call depth exceeded')
      const call = `call ${this.#evaluating.size}`
      this.#evaluating.add(call)
      const given = Object.fromEntries(names.map((n, i) => [n, args[i]!]))
      try {
        return evaluate(result, within(this, rest ? { ...given, [nameOf(rest)]: args.slice(names.length) } : given))
      } finally {
        this.#evaluating.delete(call)
      }
    })
  }

  /** Makes the block's target, or one for each combination of a matrix. */
  #expand(block: Block): void {
    const label = checkName(block.labels[0]!, block)
    const { matrix, name } = Object.fromEntries(block.attributes) as Record<string, Expression>
    if (!matrix) {
      if (name) throw errorAt(name.place, '"name" is for targets with a matrix')
      this.#add({ block, name: label, scope: this })
      return
    }
    const axes = evaluate(matrix, this)
    if (!isMap(axes)) throw errorAt(matrix.place, 'matrix must be a map of lists')
    let choices: Record<string, Value>[] = [{}]
    for (const [axis, values] of Object.entries(axes)) {
      if (!isList(values)) throw errorAt(matrix.place, `matrix value "${axis}" must be a list`)
      if (this.#targetBlocks.size + choices.length * values.length > TARGETS_MAX)
        throw errorAt(matrix.place, `the matrix makes more than ${TARGETS_MAX} targets`)
      choices = values.flatMap((v) => choices.map((c) => ({ ...c, [axis]: v })))
    }
    const names = choices.map((choice) => {
      const scope = within(this, choice)
      const made = name ? checkName(toText(evaluate(name, scope)), block) : label
      this.#add({ block, name: made, scope })
      return made
    })
    if (new Set(names).size < names.length)
      throw errorAt(block.place, `duplicate target name in matrix: set a unique name = "${label}-\${...}"`)
    if (names.length !== 1 || names[0] !== label) this.#renamed.set(label, names)
  }

  #add(made: TargetBlock): void {
    this.#targetBlocks.set(made.name, [...(this.#targetBlocks.get(made.name) ?? []), made])
  }

  /** All targets as a value. Fields are evaluated lazily, because targets may refer to each other. */
  #allTargets(): Value {
    const all = {}
    for (const name of this.#targetBlocks.keys()) {
      const target = {}
      for (const field of Object.keys(FIELDS))
        Object.defineProperty(target, field, {
          enumerable: true,
          get: () => this.#field(name, field as FieldName) ?? null,
        })
      Object.defineProperty(all, name, { enumerable: true, value: target })
    }
    return all as Value
  }

  #field(name: string, field: FieldName): Value | undefined {
    const key = `${name}.${field}`
    if (this.#values.has(key)) return this.#values.get(key)
    if (this.#evaluating.has(key)) throw new ValueError(`target.${key} refers to itself`)
    this.#evaluating.add(key)
    let all: Target = {}
    for (const { block, scope } of this.#targetBlocks.get(name)!) {
      const expression = block.attributes.get(field)
      if (!expression) continue
      const value = evaluate(expression, scope)
      try {
        all = merged(all, { [field]: fieldValue(field, value) })
      } catch (caught) {
        throw caught instanceof ValueError ? errorAt(expression.place, `${field}: ${caught.message}`) : caught
      }
    }
    this.#evaluating.delete(key)
    const value = all[field] as Value | undefined
    if (value !== undefined) this.#values.set(key, value)
    return value
  }

  #target(name: string): Target {
    const fields = this.#targetBlocks.get(name)!.flatMap(({ block }) =>
      [...block.attributes].map(([field, { place }]) => {
        if (field !== 'matrix' && field !== 'name' && !isField(field))
          throw errorAt(
            place,
            UNSUPPORTED[field] ? `${field}: ${UNSUPPORTED[field]}: remove it` : `unknown target attribute "${field}"`,
          )
        return field
      }),
    )
    const all = [...new Set(fields)].filter(isField).map((field) => [field, this.#field(name, field)])
    return Object.fromEntries(all.filter(([, value]) => value !== undefined)) as Target
  }

  #group(block: Block): Group {
    const { targets, description, ...others } = Object.fromEntries(block.attributes) as Record<string, Expression>
    const other = Object.keys(others)[0]
    if (other) throw errorAt(others[other]!.place, `unknown group attribute "${other}"`)
    if (!targets) throw errorAt(block.place, 'a group needs targets')
    const names = evaluate(targets, this)
    if (!isList(names)) throw errorAt(targets.place, 'targets must be a list of names')
    return { targets: toStrings(names), ...(description && { description: toText(evaluate(description, this)) }) }
  }
}

const CALLS_MAX = 300
const TARGETS_MAX = 10_000

/** A parameter's name: a word, or in JSON a text. */
function nameOf(e: Expression): string {
  const word = e.kind === 'template' && e.parts.length === 1 ? e.parts[0]! : e
  if (word.kind === 'name') return word.name
  if (word.kind === 'literal' && typeof word.value === 'string') return word.value
  throw errorAt(e.place, 'a parameter must be a name')
}

/** Reads the definition. @throws Exit with the place in a file */
export function readDefinition(
  bodies: readonly Body[],
  given: Omit<ConstructorParameters<typeof Variables>[0], 'scope' | 'bodies'>,
): Definition {
  resetLimits()
  try {
    return new DefinitionReader(bodies, (scope) => new Variables({ ...given, scope, bodies })).read()
  } catch (caught) {
    throw caught instanceof ValueError ? new Exit(1, caught.message) : caught
  }
}
