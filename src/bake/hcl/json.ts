import { findJsonProblem } from '../../common/json-file.js'
import { GRAMMAR } from './expressions.js'
import { type Block, type Body, type Expression, errorAt, type SourceFile, type SourceRange } from './syntax.js'
import { template } from './templates.js'

/** How many names each type of block has before its contents. */
const LABELS: Readonly<Record<string, number>> = { target: 1, group: 1, variable: 1, function: 1, validation: 0 }

type Json = string | number | boolean | null | readonly Json[] | { readonly [name: string]: Json }
const isObject = (v: Json): v is { readonly [name: string]: Json } =>
  typeof v === 'object' && v !== null && !Array.isArray(v)

/**
 * Parses the same language written as JSON (hcl/json/spec.md). Texts are templates, and a block's contents are below
 * its names.
 */
export function parseJson(file: SourceFile): Body {
  const place: SourceRange = { file, start: 0, end: 0 }
  const problem = findJsonProblem(file.text)
  if (problem) throw errorAt({ file, start: problem.offset, end: problem.offset }, problem.why)
  const content = JSON.parse(file.text) as Json
  if (!isObject(content)) throw errorAt(place, 'a JSON bake file must be an object')
  return body(content, place)
}

function body(content: { readonly [name: string]: Json }, place: SourceRange): Body {
  const attributes = new Map<string, Expression>()
  const blocks: Block[] = []
  for (const [name, value] of Object.entries(content)) {
    // The key "//" is a comment.
    if (name === '//') continue
    const labels = LABELS[name]
    if (labels === undefined || (typeof value !== 'object' && value !== null))
      attributes.set(name, expressionOf(value, place))
    else blocks.push(...blocksOf(name, value, labels, [], place))
  }
  return { attributes, blocks }
}

function blocksOf(type: string, value: Json, depth: number, labels: readonly string[], place: SourceRange): Block[] {
  if (Array.isArray(value)) return value.flatMap((v: Json) => blocksOf(type, v, depth, labels, place))
  if (value === null) return []
  if (!isObject(value)) throw errorAt(place, `"${[type, ...labels].join('.')}" must be an object`)
  if (depth === 0) return [{ type, labels, place: placeOf(labels.at(-1) ?? type, place), ...body(value, place) }]
  return Object.entries(value).flatMap(([label, v]) => blocksOf(type, v, depth - 1, [...labels, label], place))
}

/** Where a name first occurs. Only errors need that, so the search is lazy. */
function placeOf(name: string, { file }: SourceRange): SourceRange {
  const find = (): number => Math.max(0, file.text.indexOf(JSON.stringify(name)))
  return {
    file,
    get start() {
      return find()
    },
    get end() {
      return find()
    },
  }
}

function expressionOf(value: Json, place: SourceRange): Expression {
  if (typeof value === 'string') return template(value, placeOf(value, place), GRAMMAR)
  if (Array.isArray(value)) return { kind: 'list', items: value.map((v: Json) => expressionOf(v, place)), place }
  if (!isObject(value)) return { kind: 'literal', value: value as string | number | boolean | null, place }
  const items = Object.entries(value).map(([k, v]) => [template(k, place, GRAMMAR), expressionOf(v, place)] as const)
  return { kind: 'map', items, place }
}
