// The syntax tree of HashiCorp's configuration language, as far as bake files use it (hcl/hclsyntax/spec.md). Libraries
// for Node contain Go's parser and evaluate nothing.

import { Exit } from '../../common/exit.js'
import { positionAt } from '../../common/file-text.js'
import { markedLines } from '../../common/source-lines.js'

/** A bake file that was read. */
export interface SourceFile {
  readonly name: string
  readonly text: string
}

/** A range of a text, by offsets. */
export interface SourceRange {
  readonly file: SourceFile
  readonly start: number
  readonly end: number
}

const lineAt = (text: string, at: number): number => positionAt(text, at).line

/** An error that shows the line with its neighbours, as errors in a build file do. */
export function errorAt({ file, start, end }: SourceRange, message: string): Exit {
  const first = lineAt(file.text, start)
  const column = start - file.text.lastIndexOf('\n', start - 1)
  const ranges = [{ start: first, end: Math.max(first, lineAt(file.text, end)) }]
  return new Exit(1, `${markedLines(file.name, file.text, ranges)}ERROR: ${file.name}:${first},${column}: ${message}`)
}

/** A value of the language. */
export type Value = string | number | boolean | null | readonly Value[] | { readonly [name: string]: Value }

/** An expression that was parsed. */
export type Expression = { readonly place: SourceRange } & (
  | { readonly kind: 'literal'; readonly value: Value }
  /** A text with expressions in it. A single expression without text around it keeps its type. */
  | { readonly kind: 'template'; readonly parts: readonly Expression[] }
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'list'; readonly items: readonly Expression[] }
  | { readonly kind: 'map'; readonly items: readonly (readonly [key: Expression, value: Expression])[] }
  | { readonly kind: 'unary'; readonly operator: string; readonly of: Expression }
  | { readonly kind: 'binary'; readonly operator: string; readonly left: Expression; readonly right: Expression }
  | { readonly kind: 'choice'; readonly test: Expression; readonly yes: Expression; readonly no: Expression }
  | { readonly kind: 'call'; readonly name: string; readonly args: readonly Expression[]; readonly isSpread: boolean }
  | { readonly kind: 'index'; readonly of: Expression; readonly key: Expression }
  /** `of[*].x`. `each` is evaluated for every element, which then has the name `IT`. */
  | { readonly kind: 'splat'; readonly of: Expression; readonly each: Expression }
  | LoopExpression
)

/** A `for` expression or a template's `%{ for }`. */
export interface LoopExpression {
  readonly kind: 'for'
  readonly place: SourceRange
  /** The names for key and value. The first is "" if the key has none. */
  readonly names: readonly [string, string]
  readonly of: Expression
  /** The key of each result; null if the loop makes a list. */
  readonly key: Expression | null
  readonly value: Expression
  readonly test: Expression | null
  /** Whether values with the same key are collected in a list. */
  readonly isGrouped: boolean
  /** Whether the results are joined to one text, as in a template's `%{ for }`. */
  readonly isText: boolean
}

/** The name of the current element in a splat expression. Names in files cannot contain it. */
export const IT = '*'

/** A block with its type and names. */
export interface Block extends Body {
  readonly type: string
  readonly labels: readonly string[]
  readonly place: SourceRange
}

/** The contents of a file or block. */
export interface Body {
  readonly attributes: ReadonlyMap<string, Expression>
  readonly blocks: readonly Block[]
}
