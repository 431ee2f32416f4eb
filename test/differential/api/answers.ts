// Answers in a form in which those of two engines can be compared.
import { toLines } from './json.js'

/** Fields whose values each engine chooses. Only their presence is compared. */
const CHOSEN = new RegExp(
  `(^|\\.)(${[
    'Version\\.Index|Created|PID|SpaceReclaimed|EngineVersion|vxlanid_list|MacAddress|IPv4Address',
    'VirtualIPs\\.[^.]+\\.Addr|Addresses\\.\\d|TLSInfo\\.\\w+|JoinTokens\\.\\w+|Mountpoint',
  ].join('|')})=(?!""|null).*`,
)

const REPLACEMENTS: readonly (readonly [RegExp, string])[] = [
  [CHOSEN, '$1$2=CHOSEN'],
  [/"2\d{3}-\d\d-\d\dT[^"]+"/, 'TIME'],
  [/\b([0-9a-f]{64}|[0-9a-z]{25})\b/g, 'ID'],
  [/PublishedPort=3\d{4}$/, 'PublishedPort=CHOSEN'],
  // Requested subnets begin with 10.2NN.
  [/(Subnet|Gateway)="(10\.1?\d\d?|172\.\d+|192\.168)\..*/, '$1=CHOSEN'],
  [/Source=".*\/volumes\//, 'Source="VOLUMES/'],
  // These lists have no order.
  [/\b(RepoTags|RepoDigests|VirtualIPs|Plugins|ImagesDeleted)\.\d+/, '$1.N'],
  [/^\d+\.(Untagged|Deleted)/, 'N.$1'],
]

/** `variables` has the values that are shown by their names, such as ids. */
export function answerLines(answer: unknown, variables: ReadonlyMap<string, string>): string[] {
  let text = JSON.stringify(answer)
  for (const [name, value] of variables) text = text.replaceAll(value, () => name)
  return toLines(JSON.parse(text)).map((line) => REPLACEMENTS.reduce((l, [from, to]) => l.replace(from, to), line))
}

/** What records that a request was made. As in dockerd, it changes even if the object does not. */
const HISTORY = /^object\.(Version|UpdatedAt|PreviousSpec|UpdateStatus|Metadata\.LastTagTime)\b/

/** The lines that only one of two states has. */
export function changesBetween(before: unknown, after: unknown): string[] {
  const [old, next] = [toLines(before), toLines(after)]
  const only = (a: string[], b: string[]): string[] => a.filter((line) => !b.includes(line) && !HISTORY.test(line))
  return [...only(old, next).map((line) => `removed ${line}`), ...only(next, old).map((line) => `added ${line}`)]
}
