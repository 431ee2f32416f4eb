import { ambiguousUnitRemedy, parseDuration } from '../duration.js'
import { invalid } from '../errors.js'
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

/** A label that looks like one of Shoal's and has no effect, or maybe not the intended one. */
export interface IgnoredLabel {
  /** The label with its value and its owner, such as "shoal.size=10gigs of volume data". */
  readonly subject: string
  readonly cause: string
  readonly remedy: string
  /** Whether the label resembles one that Shoal reads. If not, it may be the user's own. */
  readonly isMistake: boolean
}

/** Finds the labels that are misplaced, misspelt or unknown. `owner` names what has them: "volume data". */
export function ignoredLabels(labels: Labels | null | undefined, place: LabelPlace, owner = ''): IgnoredLabel[] {
  return Object.entries(labels ?? {}).flatMap(([key, value]) => {
    const named = (text: string): string => printable(`${printable(text, LABEL_LENGTH_MAX)}${owner && ` of ${owner}`}`)
    const subject = named(`${key}=${value}`)
    const finding = checkLabel(key, String(value), place)
    if (finding) return { ...finding, subject, cause: `label ${named(key)} has no effect` }
    const remedy = takesDuration(key) && ambiguousUnitRemedy(String(value))
    return remedy ? { subject, cause: `label ${subject} is read as minutes`, remedy, isMistake: true } : []
  })
}

const takesDuration = (key: string): boolean => parseDuration(findLabel(key)?.usage?.example ?? '') !== null

/** Refuses the first of these labels that is a mistake, unless it is stored already. @throws invalid `badLabel` */
export function checkLabels(found: readonly IgnoredLabel[], stored: readonly IgnoredLabel[] = []): void {
  const label = found.find(({ isMistake, subject }) => isMistake && !stored.some((old) => old.subject === subject))
  if (label) throw invalid('badLabel', `label ${label.subject}: ${label.remedy}`)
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

/** Returns the labels without the malformed ones. `checkLabels` refuses new ones, and stored ones have no effect. */
export const labelsToValidate = (labels: Labels | null | undefined): Record<string, string> =>
  Object.fromEntries(Object.entries(labels ?? {}).filter((entry) => matchesSyntax(entry) !== false))

function checkLabel(key: string, value: string, place: LabelPlace): Pick<IgnoredLabel, 'remedy' | 'isMistake'> | null {
  if (findLabel(key)?.isObsolete) return { remedy: 'it is obsolete, so you can remove it', isMistake: false }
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
