// Edits labels in the text of compose.shoal.yaml, and keeps its comments and other keys. Pure.
import {
  type Document,
  isAlias,
  isCollection,
  isMap,
  isScalar,
  isSeq,
  parseDocument,
  type YAMLMap,
  type YAMLSeq,
} from 'yaml'
import { Exit } from '../command.js'
import { SHOAL_FILE } from '../deploy/load.js'

/** A change of one label. */
export interface LabelEdit {
  /** The keys that lead to the labels. */
  readonly path: readonly string[]
  readonly label: string
  /**
   * The label's new value, or null to remove it. An array is added to the list that the key has, and `override`
   * replaces the lists of all files.
   */
  readonly value: string | readonly string[] | { readonly override: readonly unknown[] } | null
}

const HEADER = ' `shoal deploy` reads this file last. Edit it, or run `shoal protect`; keep it in version control.'
const MERGE_KEY = '<<'

/** Returns the edited text. `text` is "" for a new file. @throws Exit if an edit would have another effect than it asks for */
export function editLabels(text: string, edits: readonly LabelEdit[]): string {
  if (edits.length === 0) return text
  // With this schema all scalars are strings, so a value such as 0440 keeps its form.
  const document: Document = parseDocument(text.replace(/\r\n?/g, '\n'), { schema: 'failsafe' })
  if (document.errors.length > 0) throw cannotEdit(edits[0]!, 'the file is not a single YAML document')
  if (text === '') document.commentBefore = HEADER
  if (!isMap(document.contents)) document.contents = document.createNode({})
  for (const edit of edits) applyEdit(document, edit)
  const edited = document.toString({ lineWidth: 0, singleQuote: text.includes('"') ? null : true })
  return edited.replaceAll('\n', /\r\n?|\n/.exec(text)?.[0] ?? '\n')
}

function applyEdit(document: Document, edit: LabelEdit): void {
  const { path, label, value } = edit
  const labels = findOrCreateLabels(document, edit)
  const existing = isSeq(labels)
    ? labels.items.find((item) => isScalar(item) && String(item.value).split('=')[0] === label)
    : labels.get(label, true)
  if (isScalar(existing) && existing.anchor) throw cannotEdit(edit, 'its value has a YAML anchor')
  if (value === null) {
    if (existing === undefined) throw cannotEdit(edit, 'it comes from another file or a YAML anchor')
    labels.delete(isSeq(labels) ? labels.items.indexOf(existing) : label)
    removeEmpty(document, path)
    return
  }
  if (typeof value !== 'string') {
    if (isAlias(existing) || (isSeq(existing) && existing.anchor)) throw cannotEdit(edit, 'it uses a YAML anchor')
    if ('override' in value) {
      labels.set(label, overrideNode(document, value.override))
      return
    }
    if (!isSeq(existing)) labels.set(label, document.createNode([]))
    for (const item of value) (labels.get(label) as YAMLSeq).add(document.createNode(item.replaceAll('$', () => '$$')))
    return
  }
  const text = (isSeq(labels) ? `${label}=${value}` : value).replaceAll('$', () => '$$')
  const node = isScalar(existing) ? Object.assign(existing, { value: text }) : document.createNode(text)
  // Without quotes, an empty value would be read as null.
  if (text === '') node.type = 'QUOTE_SINGLE'
  if (node === existing) return
  if (isSeq(labels)) labels.add(node)
  else labels.set(label, node)
}

/**
 * Builds the YAML list that overrides those of earlier files. Numbers are written as strings, which Compose accepts.
 * Quotes keep YAML 1.1 from reading 222:22 as a number.
 */
function overrideNode(document: Document, items: readonly unknown[]): YAMLSeq {
  const strings = JSON.parse(JSON.stringify(items), (_, v) => (typeof v === 'number' ? String(v) : v)) as unknown[]
  const list = document.createNode(strings)
  for (const item of list.items) if (isScalar(item)) item.type = 'QUOTE_SINGLE'
  list.tag = items.length > 0 ? '!override' : '!reset'
  return list
}

function findOrCreateLabels(document: Document, edit: LabelEdit): YAMLMap | YAMLSeq {
  let parent = document.contents as YAMLMap | YAMLSeq
  for (const key of edit.path) {
    const child: unknown = parent.get(key, true)
    // A new key would hide a merged one, and a change of an anchored node would reach its aliases.
    const isShared =
      child === undefined ? isMerged(document, parent, key) : isAlias(child) || (isCollection(child) && child.anchor)
    if (isShared) throw cannotEdit(edit, `${key} uses a YAML anchor`)
    if (parent.items.length === 0) parent.flow = false
    if (!isCollection(child)) parent.set(key, document.createNode({}))
    parent = parent.get(key) as YAMLMap | YAMLSeq
  }
  return parent
}

/** Whether a mapping may get the key from its merge key. */
function isMerged(document: Document, mapping: YAMLMap | YAMLSeq, key: string): boolean {
  if (!mapping.has(MERGE_KEY)) return false
  return [mapping.toJS(document)[MERGE_KEY]].flat().some((merged) => key in merged || MERGE_KEY in merged)
}

/** Removes the empty collections at the end of a path. An empty service would be an error once upstream renames it. */
function removeEmpty(document: Document, path: readonly string[]): void {
  const node = document.getIn(path)
  if (path.length < 2 || !isCollection(node) || node.items.length > 0 || node.tag) return
  document.deleteIn(path)
  removeEmpty(document, path.slice(0, -1))
}

function cannotEdit({ path, label, value }: LabelEdit, cause: string): Exit {
  return new Exit(1, `cannot update ${SHOAL_FILE}, since ${cause}: ${editText(label, value)} ${path.join('.')} by hand`)
}

function editText(label: string, value: LabelEdit['value']): string {
  if (value === null) return `remove ${label} from`
  if (typeof value === 'string') return `set ${label} to "${value}" in`
  if ('override' in value) return `set ${label} to !override ${JSON.stringify(value.override)} in`
  return `add ${value.join(', ')} to ${label} in`
}
