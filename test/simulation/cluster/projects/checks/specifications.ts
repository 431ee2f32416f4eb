// Compares what `service inspect` and `volume inspect` print with the revision that a command has promised.
import type { Checkout } from '../checkout.js'
import type { Release } from '../model/release.js'
import { OWN_VOLUME, type StackModel } from '../model/stack.js'
import { hasStandby, hasTag, isAbsolute, type Labels, mountsOf, REPOSITORY } from '../project.js'
import type { Terminal } from '../terminal.js'
import { Violation } from '../violation.js'

export interface Spec {
  readonly Name: string
  readonly Labels: Labels
  readonly TaskTemplate: { readonly ContainerSpec: { readonly Image: string; readonly Env?: readonly string[] } }
}

interface Volume {
  readonly Labels: Labels
  readonly Standby?: object | null
  readonly Copies: readonly { readonly State: string; readonly FileSystem?: object }[]
}

/** The labels of `shoal protect` that take effect whatever hosts there are. */
const PROTECTION_LABELS = ['shoal.backup', 'shoal.backup.keep', 'shoal.restore-points']

/** The specifications of the services that a stack has or may have had, by their names in the project. */
export async function inspectServices(
  terminal: Terminal,
  stack: StackModel,
  checkout: Checkout,
): Promise<Map<string, Spec>> {
  const names = [...new Set(stack.releases.map(({ service }) => `${stack.name}_${service}`))]
  if (names.length === 0) return new Map()
  const services = await terminal.query<{ Spec: Spec }>(`service inspect ${names.join(' ')}`, checkout)
  return new Map(services.map(({ Spec }) => [Spec.Name.slice(stack.name.length + 1), Spec]))
}

/** Formats a spec with one line for each value, without those that scaling and restarts change. */
export function specText(spec: unknown, path = ''): string {
  if (typeof spec !== 'object' || spec === null)
    return /\.(ForceUpdate|Replicas)$/.test(path) ? '' : `${path}=${spec}\n`
  return Object.entries(spec)
    .map(([key, value]) => specText(value, `${path}.${key}`))
    .sort()
    .join('')
}

function specDifference({ Labels, TaskTemplate }: Spec, { definition, version, domain }: Release): string {
  const { Image, Env = [] } = TaskTemplate.ContainerSpec
  const image = `${REPOSITORY}:${definition.tag ?? '1'}`
  const found = Env.find((variable) => variable.startsWith('VERSION=')) ?? 'VERSION='
  if (hasTag(definition) && Image.split('@')[0] !== image) return `the image ${Image.split('@')[0]}, not ${image}`
  if (found !== `VERSION=${version}`) return `${found}, not ${version}`
  return (Labels['shoal.domain'] ?? '') === domain
    ? ''
    : `the domain "${Labels['shoal.domain'] ?? ''}", not "${domain}"`
}

export function checkSpecs(stack: StackModel, specs: ReadonlyMap<string, Spec>): void {
  for (const service of new Set([...specs.keys(), ...stack.services.keys()])) {
    const [spec, releases = [null], promised] = [
      specs.get(service),
      stack.services.get(service),
      stack.promisedSpecs.get(service),
    ]
    const kind = releases.find(Boolean)?.definition.kind ?? 'service'
    const fail = (text: string): Violation =>
      new Violation('revision', `the ${kind} ${stack.name}_${service} ${text}`, stack.name)
    if (!spec) {
      if (!releases.includes(null)) throw fail('does not exist')
      continue
    }
    const differences = releases.map((release) => (release ? specDifference(spec, release) : 'not been removed'))
    if (differences.every(Boolean)) throw fail(`has ${differences[0]}`)
    if (promised === undefined || promised === specText(spec)) continue
    const [now, then] = [specText(spec).split('\n'), promised.split('\n')]
    const only = (lines: string[], others: string[]): string =>
      lines.filter((line) => !others.includes(line)).join(', ') || 'nothing'
    throw fail(`has ${only(now, then)}, where the revision had ${only(then, now)}`)
  }
}

/** Returns how the protection of the stack's group differs from that of its release; "" if it does not. */
export async function protectionDifference(terminal: Terminal, stack: StackModel, checkout: Checkout): Promise<string> {
  const isInGroup = ({ service, definition, volumePaths }: Release): boolean =>
    volumePaths.length > 0 &&
    mountsOf(service, definition).some(
      ({ source, isReadOnly }) => !isReadOnly && !isAbsolute(source) && source !== OWN_VOLUME,
    )
  const releases = stack.current.filter((release) => release.definition.kind !== 'job' && isInGroup(release))
  const [wanted, ...others] = releases.map(({ protection }) => protection)
  if (
    !wanted ||
    !stack.isCertain ||
    stack.hasLeftGroup ||
    others.some((other) => JSON.stringify(other) !== JSON.stringify(wanted))
  )
    return ''
  const [group] = await terminal.query<Volume>(`volume inspect --cluster ${stack.group}`, checkout)
  if (!group) return ''
  for (const key of PROTECTION_LABELS)
    if (group.Labels[key] !== wanted[key]?.toString())
      return `has ${key}=${group.Labels[key] ?? ''}, not "${wanted[key] ?? ''}"`
  const active = group.Copies.find(({ State }) => State === 'active')
  if (wanted['shoal.size'] && stack.isConverted && active && !active.FileSystem)
    return 'has not been converted to its size'
  if (!group.Standby === !hasStandby(wanted)) return ''
  return group.Standby ? 'has a standby that its revision lacks' : 'has no standby'
}
