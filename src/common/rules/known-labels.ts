import { printable } from '../printable.js'
import { nearest } from '../suggest.js'
import { DOMAIN_LABEL } from './domain-labels.js'
import { findLabel, LABELS, type LabelPlace, labelGroup } from './label-table.js'
import type { Labels } from './labels.js'

const PREFIX = 'shoal'
/** The first label of each group, without the prefix. The group's parser checks the others. Nodes' labels are not checked. */
const NAMES = Object.entries(LABELS)
  .filter(([, { places }]) => places.some((place) => place !== 'node'))
  .map(([key]) => key.slice(PREFIX.length + 1))
  .filter((name) => !name.includes('.') || !(`${PREFIX}.${name.split('.')[0]}` in LABELS))
const LABEL_LENGTH_MAX = 100
const WHERE: Partial<Record<LabelPlace, string>> = {
  service: 'a service (--label, or deploy.labels in a stack file)',
  container: 'the containers (--container-label, or labels in a stack file)',
  volume: 'a volume (volume-label in --mount, or labels under the top-level volumes of a stack file)',
}

/** A label that looks like one of Shoal's and has no effect. */
export interface IgnoredLabel {
  readonly cause: string
  readonly remedy: string
  /** Whether the label resembles one that Shoal reads. If not, it may be the user's own. */
  readonly isMistake: boolean
}

/** Finds the labels that are misplaced, misspelt or unknown. `owner` names what has them: "volume data". */
export function ignoredLabels(labels: Labels | null | undefined, place: LabelPlace, owner = ''): IgnoredLabel[] {
  return Object.entries(labels ?? {}).flatMap(([key, value]) => {
    const finding = checkLabel(key, String(value), place)
    if (!finding) return []
    const label = printable(`${printable(key, LABEL_LENGTH_MAX)}${owner && ` of ${owner}`}`)
    return { ...finding, cause: `label ${label} has no effect` }
  })
}

/** Returns the labels whose value is not the size, duration, number or keyword that they take. */
export const malformedLabels = (labels: Labels, place: LabelPlace): IgnoredLabel[] =>
  Object.entries(labels).flatMap(([key, value]) =>
    matchesSyntax([key, value]) === false ? ignoredLabels({ [key]: value }, place) : [],
  )

/** The labels of a service. `volumes` are those of its mounts. */
export interface ServiceLabels {
  readonly service: Labels | undefined
  readonly container: Labels | undefined
  readonly volumes: readonly { readonly name: string; readonly labels: Labels | undefined }[]
}

/** The same for a service, its containers and its volumes. */
export const ignoredServiceLabels = ({ service, container, volumes }: ServiceLabels): IgnoredLabel[] => [
  ...ignoredLabels(service, 'service'),
  ...ignoredLabels(container, 'container', 'the containers'),
  ...volumes.flatMap(({ name, labels }) => ignoredLabels(labels, 'volume', `volume ${name}`)),
]

/** The text of a warning. */
export const labelWarning = ({ cause, remedy }: IgnoredLabel): string => `${cause}: ${remedy}`

/** Returns the labels that begin with `shoal.`. */
export const shoalLabels = (labels: Labels | undefined): Labels =>
  Object.fromEntries(Object.entries(labels ?? {}).filter(([key]) => key.startsWith(`${PREFIX}.`)))

/** Whether a label's value has its syntax. The result is undefined for a label without a `syntax`. */
const matchesSyntax = ([key, value]: readonly [string, string]): boolean | undefined =>
  findLabel(key)?.syntax?.matches(String(value).trim().toLowerCase())

/**
 * The labels without those whose value does not match their `syntax`, and so may be the user's own. If one value does match, here or in
 * the `stored` labels, the user has opted in and all are validated: a typo must not turn off a standby.
 */
export function labelsToValidate(labels: Labels | null | undefined, stored?: Labels | null): Record<string, string> {
  const entries = Object.entries(labels ?? {})
  const hasOptedIn = [...entries, ...Object.entries(stored ?? {})].some(matchesSyntax)
  return Object.fromEntries(entries.filter((entry) => hasOptedIn || matchesSyntax(entry) !== false))
}

function checkLabel(key: string, value: string, place: LabelPlace): Omit<IgnoredLabel, 'cause'> | null {
  const meant = meantLabel(key)
  if (meant === null)
    return key.startsWith(`${PREFIX}.`) ? { remedy: 'Shoal has no such label', isMistake: false } : null
  const { places, values, syntax } = LABELS[meant.base]!
  const remedies = [
    ...(meant.key === key ? [] : [`write ${printable(meant.key, LABEL_LENGTH_MAX)}`]),
    ...(places.includes(place) ? [] : [`set it on ${WHERE[places[0]!] ?? `a ${places[0]}`}`]),
    ...(!values || value === '' || values.includes(value) ? [] : [`use the value ${values.join(' or ')}`]),
    ...(syntax && matchesSyntax([key, value]) === false ? [syntax.remedy] : []),
  ]
  return remedies.length > 0 ? { remedy: remedies.join(', and '), isMistake: true } : null
}

/** The known label that a key is, or was probably meant to be. `base` is its entry in the table. */
function meantLabel(key: string): { readonly key: string; readonly base: string } | null {
  const [, prefix = '', rest = ''] = /^([a-z]+)[._:/-](.+)$/s.exec(key.trim().toLowerCase()) ?? []
  if (prefix !== PREFIX && nearest(prefix, [PREFIX]) === '') return null
  // A mistake in an access rule leaves a site open, so more spellings count for these.
  const [, group, rule] = /^((?:domain|gateway)[._-])?(allow|auth)$/.exec(rest) ?? []
  if (rule && (prefix === PREFIX || (group && prefix.length === PREFIX.length)))
    return { key: `${DOMAIN_LABEL}.${rule}`, base: DOMAIN_LABEL }
  const [word = ''] = rest.split('.')
  const exact = NAMES.find((name) => rest === name || (rest.startsWith(name) && /[._-]/.test(rest[name.length]!)))
  // Another program's prefix can be similar by chance, and so can a short word.
  if (prefix !== PREFIX && (!exact || !isTypo(prefix, PREFIX))) return null
  const name = exact ?? [nearest(word, NAMES), nearest(rest, NAMES)].find((similar) => similar[0] === word[0])
  if (!name) return null
  const base = `${PREFIX}.${name}`
  const suffix = rest.slice((exact ?? word).length + 1)
  const hasSuffix = suffix !== '' && labelGroup(base).length > 1
  // The parser of the suffixes sees them as they are written.
  if (hasSuffix && key.startsWith(`${base}.`)) return { key, base }
  return { key: hasSuffix ? `${base}.${suffix}` : base, base }
}

/** Whether the word has only the letters of the other one: some are exchanged, doubled or left out. */
const isTypo = (word: string, of: string): boolean => [...word].every((letter) => of.includes(letter))
