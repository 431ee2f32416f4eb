import {
  type Alias,
  Composer,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  visit,
  type Document as YamlDocument,
  Scalar as YamlScalar,
} from 'yaml'
import { positionAt } from '../common/file-text.js'
import { decode } from './encoding.js'
import { MAX_DEPTH, MAX_NODES, MAX_TEXT_LENGTH } from './limits.js'
import { plainScalar, scalarText } from './scalar.js'
import {
  composeError,
  locationText,
  type Mapping,
  mapping,
  type SourceLocation,
  setLocation,
  type Tree,
} from './tree.js'
import { parseTokens, TOO_DEEP, TOO_MANY } from './yaml-tokens.js'

/** One YAML document of a file. */
export interface Document {
  readonly value: Tree
  /** The place at which the document begins. */
  readonly place: SourceLocation
  /** The paths with !reset or !override, for which the values of earlier files are dropped. */
  readonly forgotten: readonly (readonly string[])[]
}

/**
 * Reads a file, which may have several documents. Anchors and merge keys are resolved.
 *
 * @throws invalid `composeFile` with the location of the error, also for files beyond the limits
 */
export function readDocuments(bytes: Uint8Array, file: string, warn: (text: string) => void): Document[] {
  const { documents, place } = parse(bytes, file)
  const size = { nodes: 0, textLength: 0 }
  return documents.map(({ contents }) => new DocumentReader(place, warn, size).read(contents as Node | null))
}

/** Returns a file's text without comments and empty documents, and the keys of all its mappings. @throws as `readDocuments` */
export function withoutComments(bytes: Uint8Array, file: string): { text: string; keys: ReadonlySet<string> } {
  const keys = new Set<string>()
  const texts = parse(bytes, file).documents.flatMap((document) => {
    if (!isMap(document.contents)) return []
    Object.assign(document, { comment: null, commentBefore: null })
    document.directives!.docStart = null
    visit(document, {
      Node: (_, node) => void Object.assign(node, { comment: null, commentBefore: null }),
      Pair: (_, { key }) => void keys.add(String(isAlias(key) ? key.resolve(document) : key)),
    })
    return document.toString({ lineWidth: 0 })
  })
  return { text: texts.join('---\n'), keys }
}

/** Decodes and parses a file. `place` converts an offset in its text. */
function parse(
  bytes: Uint8Array,
  file: string,
): { readonly documents: YamlDocument[]; readonly place: (offset: number) => SourceLocation } {
  const text = decode(bytes, file).replaceAll(/\r\n?/g, '\n')
  const lines = new LineCounter()
  const place = (offset: number): SourceLocation => {
    const { line, col } = lines.linePos(offset)
    return { file, line: Math.max(line, 1), column: Math.max(col, 1) }
  }
  const tokens = parseTokens(text, lines, (offset, why) => {
    const at = { file, ...positionAt(text, offset) }
    throw composeError(`${locationText(at)}: ${why}`, at)
  })
  // With `uniqueKeys` the library compares each key with all others, which is slow. #mapping finds duplicates itself.
  const composer = new Composer({ schema: 'failsafe', uniqueKeys: false, logLevel: 'silent' })
  const documents = withoutStackTraces(() => [...composer.compose(tokens)])
  const [error] = documents.flatMap(({ errors }) => errors)
  if (!error) return { documents, place }
  const odd = findPasteArtifact(text)
  const at = place(odd?.offset ?? error.pos[0])
  throw composeError(`${locationText(at)}: ${odd?.why ?? explain(error.code, error.message, text, error.pos[0])}`, at)
}

/** The library creates an Error for each mistake, and a file can have a hundred thousand. Only the first is shown. */
function withoutStackTraces<T>(fn: () => T): T {
  const limit = Error.stackTraceLimit
  Error.stackTraceLimit = 0
  try {
    return fn()
  } finally {
    Error.stackTraceLimit = limit
  }
}

/** Finds characters pasted from a web page, for which the YAML library's errors mislead. */
function findPasteArtifact(text: string): { readonly offset: number; readonly why: string } | null {
  const space = /^[ \u00a0]*\u00a0|[:-]\u00a0/m.exec(text)
  if (space)
    return {
      offset: space.index + space[0].length - 1,
      why: 'found a no-break space (U+00A0): YAML requires a plain space',
    }
  const fence = /^\s*```/.exec(text)
  return fence && { offset: fence[0].length - 3, why: 'the lines ``` are Markdown, not YAML: remove them' }
}

function explain(code: string, message: string, text: string, offset: number): string {
  const line = text.slice(text.lastIndexOf('\n', offset - 1) + 1).split('\n')[0]!
  if (/^ *\t/.test(line) || code === 'TAB_AS_INDENT') return 'a tab indents this line: YAML allows spaces only'
  return message.split('\n')[0]!.replace(/ at line \d+, column \d+:?$/, '')
}

class DocumentReader {
  readonly #anchors = new Map<string, Node>()
  readonly #targets = new Map<Alias, Node>()
  readonly #open = new Set<Node>()
  readonly #resetPaths: (readonly string[])[] = []

  constructor(
    readonly place: (offset: number) => SourceLocation,
    readonly warn: (text: string) => void,
    /** The size of the whole file so far, counting each use of an anchor. */
    readonly size: { nodes: number; textLength: number },
  ) {}

  read(node: Node | null): Document {
    this.#findTargets(node)
    return {
      value: this.#value(node, []) ?? null,
      place: this.place(node?.range?.[0] ?? 0),
      forgotten: this.#resetPaths,
    }
  }

  #at(node: Node): SourceLocation {
    return this.place(node.range?.[0] ?? 0)
  }

  #fail(node: Node, path: readonly string[], why: string): never {
    const at = this.#at(node)
    const where = path.length > 0 ? `${path.join('.')}: ` : ''
    throw composeError(`${locationText(at)}: ${where}${why}`, at, path.join('.'))
  }

  /** Finds the anchor for each alias: the last one of that name before it. */
  #findTargets(node: unknown): void {
    if (isAlias(node)) {
      const target = this.#anchors.get(node.source)
      if (!target) this.#fail(node, [], `undefined anchor &${node.source}`)
      this.#targets.set(node, target)
      return
    }
    if (!isMap(node) && !isSeq(node) && !isScalar(node)) return
    if (node.anchor) this.#anchors.set(node.anchor, node)
    if (isSeq(node)) for (const i of node.items) this.#findTargets(i)
    if (isMap(node))
      for (const pair of node.items) {
        this.#findTargets(pair.key)
        this.#findTargets(pair.value)
      }
  }

  /** The value of a node; undefined if it is removed by !reset. */
  #value(node: Node | null, path: readonly string[]): Tree | undefined {
    if (node === null) return null
    if (++this.size.nodes > MAX_NODES) this.#fail(node, path, TOO_MANY)
    if (path.length > MAX_DEPTH + 1) this.#fail(node, [], TOO_DEEP)
    if (isAlias(node)) return this.#value(this.#targets.get(node)!, path)
    const { tag } = node as { tag?: string }
    if (tag === '!reset' || tag === '!override') this.#resetPaths.push(path)
    if (tag === '!reset') return undefined
    if (isScalar(node)) return this.#scalar(node, path)
    if (this.#open.has(node)) this.#fail(node, path, 'the anchor contains itself')
    this.#open.add(node)
    const made = isMap(node) ? this.#mapping(node, path) : this.#list(node as never, path)
    this.#open.delete(node)
    return made
  }

  #scalar(node: YamlScalar, path: readonly string[]): Tree {
    const text = this.#counted(node, path, typeof node.value === 'string' ? node.value : '')
    if (node.type !== YamlScalar.PLAIN || node.tag === 'tag:yaml.org,2002:str') return text
    const value = plainScalar(text)
    // A number loses the form in which it was typed. This only matters where a text is expected.
    if (typeof value === 'number' && scalarText(value) !== text && expectsString(path)) {
      const at = this.#at(node)
      this.warn(
        `${locationText(at)}: ${path.join('.')}: YAML reads ${text} as the number ${scalarText(value)}: write "${text}" for a string`,
      )
    }
    return value
  }

  #counted(node: Node, path: readonly string[], text: string): string {
    this.size.textLength += text.length
    if (this.size.textLength > MAX_TEXT_LENGTH)
      this.#fail(node, path, `more than ${MAX_TEXT_LENGTH / 1024 / 1024} MiB of text, counting each use of an anchor`)
    return text
  }

  #list(node: { items: unknown[] }, path: readonly string[]): Tree[] {
    const out: Tree[] = []
    for (const [i, item] of node.items.entries()) {
      const value = this.#value(item as Node, [...path, String(i)])
      if (value === undefined) continue
      if (item) setLocation(out, out.length, this.#at(item as Node))
      out.push(value)
    }
    return out
  }

  #mapping(node: { items: { key: unknown; value: unknown }[] }, path: readonly string[]): Mapping {
    const out = mapping()
    const merged: Mapping[] = []
    const reset = new Map<string, Node>()
    for (const { key, value } of node.items) {
      const name = this.#key(key as Node, path)
      const isMerge = name === '<<' && isScalar(key) && key.type === YamlScalar.PLAIN
      const read = this.#value(value as Node | null, isMerge ? path : [...path, name])
      if (read === undefined) {
        reset.set(name, key as Node)
        continue
      }
      if (!isMerge) {
        if (name in out) this.#fail(key as Node, path, `duplicate key ${JSON.stringify(name)}`)
        out[name] = read
        setLocation(out, name, this.#at(key as Node))
        continue
      }
      for (const m of Array.isArray(read) ? read : [read]) {
        if (typeof m !== 'object' || m === null || Array.isArray(m))
          this.#fail(key as Node, path, '<< takes a mapping or a list of mappings')
        merged.push(m)
      }
    }
    // A mapping's own keys win over merged ones, and earlier merged mappings win over later ones.
    for (const m of merged)
      for (const [k, v] of Object.entries(m)) {
        if (k in out) continue
        out[k] = v
        setLocation(out, k, this.#at(node as unknown as Node))
        if (reset.has(k))
          this.warn(
            `${locationText(this.#at(reset.get(k)!))}: ${[...path, k].join('.')}: !reset does not remove a value that << merges in: set another value instead`,
          )
      }
    return out
  }

  #key(key: Node, path: readonly string[]): string {
    const target = isAlias(key) ? this.#targets.get(key) : key
    if (!isScalar(target)) this.#fail(key, path, 'a key must be a scalar, not a list or a mapping')
    const text = this.#counted(key, path, String(target.value ?? ''))
    if (text === '__proto__') this.#fail(key, path, '"__proto__" cannot be a name here')
    return text
  }
}

/** Whether the value is used as a text, as in environments and labels, so that a number becomes a text again. */
const expectsString = (path: readonly string[]): boolean =>
  path.some((p) => ['environment', 'labels', 'args', 'annotations', 'driver_opts', 'sysctls', 'options'].includes(p)) ||
  path.at(-1) === 'published'
