import type { Service, StackGrant } from '#proto'
import { printable } from '../../common/printable.js'
import { isDnsCredentials, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { type GrantKind, isGrantable, isNameGranted } from './grants.js'
import { listStacks, reservingStack } from './stack-names.js'
import { VolumeOwners } from './volume-owners.js'

/** The kinds of objects that belong to stacks. */
export type StackKind = 'service' | 'network' | 'secret' | 'config'

/** Why a deployer may not use a value. */
export interface Denial {
  readonly reason: string
  /** What would allow it; absent if only an admin may use it. */
  readonly grant?: StackGrant
  /**
   * Identifies the value if only what other stacks have, or what the service had before, forbids it. It gives no privileges, so a service that has it
   * already keeps it.
   */
  readonly conflict?: string
}

/** A user's text as part of a message. */
export const shown = (text: string): string => printable(text, 200)

export const denied = (reason: string): Denial[] => [{ reason }]

/** Marks denials as conflicts with other stacks. */
export const asConflicts = (conflict: string, denials: readonly Denial[]): Denial[] =>
  denials.map((denial) => ({ ...denial, conflict }))

/** A denial that a grant lifts, if there can be one with this value. */
export const needsGrant = (kind: GrantKind, value: string, reason: string): Denial[] => [
  isGrantable(kind, value) ? { reason, grant: { kind, value } } : { reason },
]

/** A stack, and the state of the cluster that its specifications are checked against. */
export class StackScope {
  readonly volumes: VolumeOwners
  #stacks: readonly string[] | null = null

  constructor(
    readonly view: ReadView,
    readonly stack: string,
    /** What a deploy is about to create, each as "secret shop_token". */
    private readonly planned: ReadonlySet<string> = new Set(),
  ) {
    this.volumes = new VolumeOwners(view)
  }

  get prefix(): string {
    return `${this.stack}_`
  }

  isPlanned(kind: StackKind, name: string): boolean {
    return this.planned.has(`${kind} ${name}`)
  }

  /** The services outside the stack. */
  otherServices(): Service[] {
    return this.view.list('service').filter((s) => stackOf(s.spec) !== this.stack)
  }

  /** The other stack that a new name is reserved for, or null. `isPartial`: a template follows the name. */
  otherStackOf(name: string, isPartial = false): string | null {
    this.#stacks ??= listStacks(this.view)
    return reservingStack(this.#stacks, { stack: this.stack, name, isPartial })
  }

  /** Checks the name of a new object. */
  checkName(name: string, isPartial = false): Denial[] {
    if (!name.startsWith(this.prefix)) return denied(`the name "${shown(name)}" does not begin with ${this.prefix}`)
    const other = this.otherStackOf(name, isPartial)
    if (other === null) return []
    const reason = `names that begin with ${shown(other)}_ belong to stack ${shown(other)}: choose another name`
    return [{ reason, conflict: `prefix ${name}` }]
  }

  /** Checks a reference to a network, secret or config: it is the stack's own, or granted. */
  checkReference(kind: Exclude<StackKind, 'service'>, id: string, givenName: string): Denial[] {
    const object = this.view.get(kind, id) ?? this.view.byName(kind, givenName)
    const name = (object && 'replaced' in object && object.replaced) || object?.spec?.annotations?.name || givenName
    // No grant allows it, since it gives certificates for every name in the zone.
    if (kind === 'secret' && isDnsCredentials(this.view, name))
      return denied(`secret ${shown(name)} has the credentials of the DNS provider`)
    const isGranted = isNameGranted(this.view, this.stack, kind, name)
    if (kind === 'secret' && this.isBackupCredentials(name)) {
      const denials = denied(`secret ${shown(name)} has the credentials of a backup target`)
      // A service that has it by a grant keeps it.
      return isGranted ? asConflicts(`secret ${name}`, denials) : denials
    }
    if (isGranted) return []
    if (object ? stackOf(object.spec) === this.stack : this.isPlanned(kind, name)) return []
    return needsGrant(kind, name, `stack ${this.stack} has no ${kind} ${shown(name)}`)
  }

  isBackupCredentials(secret: string): boolean {
    return this.view.list('backupTarget').some((t) => t.credentialsSecret.toLowerCase() === secret.toLowerCase())
  }

  /** What the cluster itself uses the secret for, as text for messages; null for nothing. */
  credentialsUser(secret: string): string | null {
    if (isDnsCredentials(this.view, secret)) return 'the DNS provider'
    return this.isBackupCredentials(secret) ? 'a backup target' : null
  }
}

/**
 * The beginning of a name that is the same for all tasks of a service. `isPartial`: a template follows, whose result
 * the deployer may control.
 */
export function fixedPrefix(text: string, serviceName: string): { readonly text: string; readonly isPartial: boolean } {
  const expanded = text
    .replace(/^([^{]*)\{\{\s*\.Service\.Name\s*\}\}/, (_, before: string) => before + serviceName)
    .replace(/^([^{]*)\{\{\s*\.Task\.Name\s*\}\}/, (_, before: string) => `${before}${serviceName}.{{`)
  const at = expanded.indexOf('{{')
  if (at < 0) return { text: expanded, isPartial: false }
  // "{{-" removes the white space before it.
  return { text: expanded.slice(0, at).trimEnd(), isPartial: true }
}
