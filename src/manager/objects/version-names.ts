// What the names NAME@N and NAME.vN of secrets and configs mean (docs/internals/secrets.md).
import { invalid } from '../../common/index.js'
import {
  type Payload,
  type PayloadKind,
  payloadName,
  payloadReferences,
  siblingsOf,
  splitVersion,
  versionNumber,
  versionsOf,
} from './payloads.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'

/** For a name in a request. Null if it names no version. @throws invalid `ambiguous` */
export function resolveVersion(view: ReadView, kind: PayloadKind, reference: string): Payload | null {
  const found = candidates(view, kind, reference)
  const { name, number } = splitVersion(reference)
  const isUndone =
    found.length === 1 && !reference.includes('@') && isWithdrawn(versionsOf(view, kind, name), found[0]!)
  if (found.length < 2 && !isUndone) return found[0] ?? null
  const mounted = view
    .list('service')
    .flatMap(({ spec }) => payloadReferences(spec!, kind))
    .filter(({ name }) => name === reference)
  const inUse = found.find((version) => mounted.some(({ id }) => id === version.id))
  if (inUse || isUndone) return inUse ?? null
  const [byNumber, byFile] = found.map((version) => `${name}@${versionNumber(version)}`)
  throw invalid(
    'ambiguous',
    `${kind} ${reference} is ambiguous, since "${kind} update" has added versions: use ${byFile} for content ${number} of the stack's file, or ${byNumber}. See shoal ${kind} history ${name}`,
    { kind, reference },
  )
}

/** For a name in a gateway's label, which keeps its first meaning when it gets a second one. */
export const findVersion = (view: ReadView, kind: PayloadKind, reference: string): Payload | null =>
  candidates(view, kind, reference)[0] ?? null

/** N of NAME.vN is a version's number or counts the file's contents, since releases have had both meanings. */
function candidates(view: ReadView, kind: PayloadKind, reference: string): Payload[] {
  const { name, number } = splitVersion(reference)
  const all = number === 0 ? [] : versionsOf(view, kind, name)
  if (reference.includes('@')) return all.filter((v) => versionNumber(v) === number)
  const versions = all.filter((v) => stackOf(v.spec) !== '')
  const byNumber = lastCurrent(updatesSince(versions, number))
  const byFile = valueOfFile(versions, number)
  if (!byNumber || !byFile || byNumber === byFile) return [byNumber ?? byFile ?? []].flat()
  return isWithdrawn(versions, byNumber) ? [byFile] : [byNumber, byFile]
}

/** The version with this number, and those that `secret update` has added until the next deploy changed the file. */
function updatesSince(versions: readonly Payload[], number: number): Payload[] {
  const [first, ...later] = versions.filter((v) => versionNumber(v) >= number)
  if (!first || versionNumber(first) !== number) return []
  const ofSameFile = later.filter((v) => v.fileNumber === first.fileNumber)
  const end = first.fileNumber > 0 ? -1 : ofSameFile.findIndex((v) => v.isDeployed)
  return [first, ...(end < 0 ? ofSameFile : ofSameFile.slice(0, end))]
}

const valueOfFile = (versions: readonly Payload[], fileNumber: number): Payload | undefined =>
  lastCurrent(versions.filter((v) => v.fileNumber === fileNumber))

/** Whether `secret update` or `secret rollback` has replaced it, and not a deploy. */
const isWithdrawn = (versions: readonly Payload[], version: Payload): boolean =>
  version.fileNumber > 0 && valueOfFile(versions, version.fileNumber)?.id !== version.id

/** A version is written when it is replaced, so the one that was written last was current last. */
function lastCurrent(versions: readonly Payload[]): Payload | undefined {
  const writtenAt = (v: Payload): number => v.meta?.version?.index ?? 0
  return versions.find((v) => v.replaced === '') ?? versions.toSorted((a, b) => writtenAt(a) - writtenAt(b)).at(-1)
}

/** The numbers of the objects NAME.vN, which no version of NAME may get. */
export const siblingNumbers = (view: ReadView, kind: PayloadKind, payload: Payload): number[] =>
  splitVersion(payloadName(payload)).number > 0
    ? []
    : siblingsOf(view, kind, payload).map((p) => splitVersion(payloadName(p)).number)

/** The file number of a version, new or stored, that a deploy is about to make the current one. */
export function deployedFileNumber(view: ReadView, kind: PayloadKind, version: Payload): number {
  const versions = versionsOf(view, kind, payloadName(version))
  if (view.get(kind, version.id) && !isWithdrawn(versions, version)) return version.fileNumber
  // Without file numbers, the versions of deployments count, and otherwise all versions are updates of the first content.
  const countsVersions = versions.some((v) => v.fileNumber === 0 && v.isDeployed)
  const taken = versions.map((v) => v.fileNumber || (countsVersions ? versionNumber(v) : 1))
  return Math.max(0, ...taken, ...siblingNumbers(view, kind, version)) + 1
}

/** The names NAME.vN of the contents of a stack's file, for a filter that begins with NAME.v. The first content is NAME. */
export function namesWithPrefix(view: ReadView, kind: PayloadKind, prefix: string): Map<string, Payload> {
  const name = /^(.+)\.v\d*$/.exec(prefix)?.[1]
  const names = new Map<string, Payload>()
  for (const version of name ? versionsOf(view, kind, name) : []) {
    const number = version.fileNumber || (version.isDeployed ? versionNumber(version) : 0)
    const value = number > 1 && candidates(view, kind, `${name}.v${number}`).at(-1)
    if (value) names.set(`${name}.v${number}`, value)
  }
  return names
}
