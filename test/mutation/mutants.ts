// Finds the conditions of a source file, and puts each behind a switch. A mutant is a condition that is always true or always false.
import { createHash } from 'node:crypto'
import { parse } from '@babel/parser'
import { type Node, type TraversalAncestors, traverse } from '@babel/types'

export interface Mutant {
  /** `FILE:HASH:VALUE`. The hash is that of the condition's text, so the name survives most edits of the file. */
  readonly name: string
  readonly file: string
  readonly line: number
  readonly condition: string
  readonly value: boolean
}

const COMPARISONS = ['===', '!==', '==', '!=', '<', '<=', '>', '>=', 'in', 'instanceof']
const TAKES_PREDICATE = /\.(filter|some|every|find|findLast|findIndex)$/
const IS_PREDICATE = /(\.(some|every|includes|has|startsWith|endsWith|test)|\b(is|has|can)[A-Z]\w*)$/
const LOGS = /\blog\.(debug|info|warn|error)$/

const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex')

/**
 * Wraps each condition in `__condition(INDEX, …)`, which test-process.ts defines. INDEX counts mutants from `firstIndex`: it
 * is that of the mutant that is always false, and the next one is always true.
 */
export function instrument(file: string, source: string, firstIndex: number): { code: string; mutants: Mutant[] } {
  const mutants: Mutant[] = []
  const insertions: [position: number, text: string][] = []
  for (const { start, end, loc } of conditionsOf(source)) {
    const condition = source.slice(start!, end!).replace(/\s+/g, ' ')
    const hash = hashOf(`${mutants.filter((m) => m.condition === condition).length} ${condition}`).slice(0, 6)
    insertions.push([start!, ` __condition(${firstIndex + mutants.length}, `], [end!, ')'])
    for (const value of [false, true])
      mutants.push({ name: `${file}:${hash}:${value}`, file, line: loc!.start.line, condition, value })
  }
  insertions.sort(([a], [b]) => a - b)
  const code = insertions.reduceRight((rest, [at, text]) => rest.slice(0, at) + text + rest.slice(at), source)
  return { code, mutants }
}

/** The operands of `&&`, `||` and `!` count one by one. Those in template strings and log calls only choose words. */
function conditionsOf(source: string): Set<Node> {
  const conditions = new Set<Node>()
  const calls = (node: Node | undefined, pattern: RegExp): boolean =>
    (node?.type === 'CallExpression' || node?.type === 'OptionalCallExpression') &&
    pattern.test(source.slice(node.callee.start!, node.callee.end!))
  const isBoolean = (node: Node): boolean =>
    (node.type === 'BinaryExpression' && COMPARISONS.includes(node.operator)) ||
    (node.type === 'UnaryExpression' && node.operator === '!') ||
    (node.type === 'LogicalExpression' && node.operator !== '??' && isBoolean(node.right)) ||
    calls(node, IS_PREDICATE)
  const isTested = (ancestors: TraversalAncestors): boolean => {
    const parent = ancestors.at(-1)
    if (parent?.node.type === 'ArrowFunctionExpression')
      return parent.key === 'body' && calls(ancestors.at(-2)?.node, TAKES_PREDICATE)
    if (parent?.node.type === 'LogicalExpression') return parent.key === 'left' && parent.node.operator === '&&'
    return parent?.key === 'test' && parent.node.type !== 'SwitchCase'
  }
  const add = (node: Node): void => {
    if (node.type === 'LogicalExpression' && node.operator !== '??') [node.left, node.right].forEach(add)
    else if (node.type === 'UnaryExpression' && node.operator === '!') add(node.argument)
    else if (node.type !== 'BooleanLiteral' && node.type !== 'BlockStatement') conditions.add(node)
  }
  traverse(parse(source, { sourceType: 'module', plugins: ['typescript'] }), (node, ancestors) => {
    if (!isBoolean(node) && !isTested(ancestors)) return
    if (!ancestors.some((outer) => outer.node.type === 'TemplateLiteral' || calls(outer.node, LOGS))) add(node)
  })
  return conditions
}

/** Ranks by a hash of seed and name, so a change of the code leaves the rest of a sample as it was. */
export function sample(mutants: readonly Mutant[], seed: number, count: number): Mutant[] {
  return mutants
    .map((mutant) => ({ mutant, rank: hashOf(`${seed} ${mutant.name}`) }))
    .sort((a, b) => (a.rank < b.rank ? -1 : 1))
    .slice(0, count)
    .map(({ mutant }) => mutant)
}
