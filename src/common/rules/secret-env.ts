// Secrets as environment variables. Managers validate with these functions what nodes then apply with them.

import { invalid } from '../errors.js'
import { printable } from '../printable.js'
import { labelEntries } from './domain-labels.js'
import type { OptionalLabels } from './labels.js'
import { STACK_LABEL } from './stack-label.js'

/** A label of the containers, so that a change of it replaces the tasks. */
export const SECRET_ENV_LABEL = 'shoal.secret-env'
/**
 * The maximum size of all of a container's variables from secrets, as `NAME=VALUE` with a final NUL each. It is the
 * limit of execve(2) for one variable, and fits into a request to the shim even if JSON escapes every byte.
 */
export const SECRET_ENV_BYTES_MAX = 128 * 1024
const SHOWN_CHARS_MAX = 100

/** A secret as a service mounts it. */
export interface MountedSecret {
  readonly secretName: string
  readonly target: { readonly name: string } | null
}

/** A variable, and the name of the secret that has its value. */
export interface SecretVariable {
  readonly name: string
  readonly secretName: string
}

/**
 * Whether the labels ask for variables from secrets. A value without "=" may be the user's own, from before Shoal read
 * the label.
 */
export const usesSecretEnv = (labels: OptionalLabels): boolean => labels?.[SECRET_ENV_LABEL]?.includes('=') ?? false

const badLabel = (why: string): Error => invalid('badSecretEnv', `label ${SECRET_ENV_LABEL}: ${why}`)

/** Parses `VARIABLE=SECRET`; null for anything else. */
export function parseSecretVariable(entry: string): SecretVariable | null {
  const [, name, secretName] = /^([A-Za-z_][\w.-]*)=([^\s,=]+)$/.exec(entry) ?? []
  return name && secretName ? { name, secretName } : null
}

/** The secrets that an entry of the label can mean: by target, or else by name, with or without the stack's prefix. */
export function matchSecrets<T extends MountedSecret>(
  secrets: readonly T[],
  wanted: string,
  labels: OptionalLabels,
): T[] {
  const pathOf = (target: string): string => (target.startsWith('/') ? target : `/run/secrets/${target}`)
  const byTarget = secrets.find((s) => pathOf(s.target?.name || s.secretName) === pathOf(wanted))
  if (byTarget) return [byTarget]
  const stack = labels?.[STACK_LABEL]
  const names = stack ? [wanted, `${stack}_${wanted}`] : [wanted]
  return secrets.filter((s) => names.includes(s.secretName) || names.includes(s.secretName.replace(/\.v\d+$/, '')))
}

/**
 * The variables of a container. `index` is the position in `secrets`: the label can name only what the service mounts,
 * so rights, versions and rollbacks are those of the files.
 *
 * @throws invalid `badSecretEnv`
 */
export function secretVariables(container: {
  readonly labels: OptionalLabels
  readonly env: readonly string[]
  readonly secrets: readonly (MountedSecret & { readonly secretId: string })[]
}): (SecretVariable & { readonly index: number })[] {
  const { labels, env, secrets } = container
  if (!usesSecretEnv(labels)) return []
  const plain = new Set(env.filter((entry) => entry.includes('=')).map((entry) => entry.split('=', 1)[0]))
  const seen = new Set<string>()
  return labelEntries(labels![SECRET_ENV_LABEL]!).map((entry) => {
    const shown = printable(entry, SHOWN_CHARS_MAX)
    const variable = parseSecretVariable(entry)
    if (!variable) throw badLabel(`invalid entry "${shown}": write VARIABLE=SECRET, such as API_KEY=api-key`)
    const { name } = variable
    // Messages avoid the form VARIABLE=SECRET, which would be redacted like a password.
    const secretName = printable(variable.secretName, SHOWN_CHARS_MAX)
    if (seen.has(name)) throw badLabel(`variable ${name} is given twice: remove one of the entries`)
    seen.add(name)
    if (plain.has(name))
      throw badLabel(`variable ${name} is also in the service's environment: remove it there (--env-rm ${name})`)
    const [secret, ...others] = matchSecrets(secrets, variable.secretName, labels)
    if (!secret)
      throw badLabel(
        `variable ${name}: the service has no secret with the target or name "${secretName}": add the secret (--secret, or secrets in a stack file), or remove the entry (--secret-env-rm ${name})`,
      )
    if (others.some(({ secretId }) => secretId !== secret.secretId))
      throw badLabel(
        `variable ${name}: the service has several secrets with the name "${secretName}": give the target of one`,
      )
    return { name, secretName: secret.secretName, index: secrets.indexOf(secret) }
  })
}

/**
 * Returns the entries `NAME=VALUE` for variables from secrets. A byte order mark and one final line end are left out,
 * since editors and `echo` add them. @throws invalid `badSecretValue`, without any part of a value
 */
export function secretEnvironment(variables: readonly (SecretVariable & { readonly data: Uint8Array })[]): string[] {
  let bytes = 0
  return variables.map(({ name, secretName, data }) => {
    const refuse = (why: string, remedy: string): never => {
      throw invalid(
        'badSecretValue',
        `secret ${secretName} cannot be the variable ${name}, since ${why}: ${remedy}, or remove ${name} from the label ${SECRET_ENV_LABEL} and read the secret's file`,
      )
    }
    if (data.includes(0)) refuse('it has a NUL byte', 'store it as UTF-8 text or base64')
    const text = decodeUtf8(data) ?? refuse('it is not valid UTF-8', 'store it as UTF-8 text or base64')
    const entry = `${name}=${text.replace(/\r?\n$/, '')}`
    bytes += Buffer.byteLength(entry) + 1
    if (bytes > SECRET_ENV_BYTES_MAX)
      refuse(
        `the variables from secrets would have ${bytes} bytes, and the limit is ${SECRET_ENV_BYTES_MAX}`,
        'use a shorter value',
      )
    return entry
  })
}

function decodeUtf8(data: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(data)
  } catch {
    return null // the caller names the secret
  }
}
