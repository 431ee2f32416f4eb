// Compares a stack's stored variables with those of a deploy. Only names leave this file. Pure.
import { DeployedEnv, type EnvEntry, type ProjectManifest, type ServiceSpec, type StackEnv } from '#proto'
import { isVariableDigest, variableDigest } from '../../../common/rules/variable-digest.js'
import type { ReadView } from '../../store/index.js'
import { projectRecord } from '../projects/record.js'
import { servicesOf } from '../stacks/steps.js'

/** What a deploy has left: the present services, or a revision. */
export interface Deployed {
  readonly manifest: ProjectManifest | null
  readonly services: readonly ServiceSpec[]
}

/** The store's objects are frozen, and the status compares them at each evaluation. */
const digests = new WeakMap<EnvEntry, string>()

const digestOf = (entry: EnvEntry): string =>
  digests.getOrInsertComputed(entry, ({ name, value }) => variableDigest(name, value))

/** Describes the variables for the manifest of a deploy. `mixed` are those of which other services keep another value. */
export function deployedEnv({ variables }: StackEnv, mixed: readonly string[]): DeployedEnv {
  const all = new Map(variables.map((variable) => [variable.name, digestOf(variable)]))
  for (const name of mixed) all.set(name, '')
  return DeployedEnv.create({ variables: [...all].map(([name, digest]) => ({ name, digest })) })
}

/** Returns the project as it runs now. Null for a stack without services, or one that is no project. */
export function runningProject(view: ReadView, stack: string): Deployed | null {
  const services = servicesOf(view, stack).map(({ spec }) => spec!)
  const manifest = services.length > 0 ? projectRecord(view, stack)?.manifest : null
  return manifest ? { manifest, services } : null
}

/** Returns the variables that the next deploy would change. */
export function pendingNames(view: ReadView, env: StackEnv): string[] {
  const running = runningProject(view, env.id)
  return running ? differingNames(view, env, running) : []
}

/** Returns the variables that were set, changed or unset since that deploy, sorted. */
export function differingNames(view: ReadView, { variables }: StackEnv, deployed: Deployed): string[] {
  if (!deployed.manifest?.env) return unconfirmedNames(view, variables, deployed)
  const then = new Map(deployed.manifest.env.variables.map(({ name, digest }) => [name, digest]))
  const now = new Map(variables.map((variable) => [variable.name, digestOf(variable)]))
  return [...new Set([...then.keys(), ...now.keys()])].filter((name) => then.get(name) !== now.get(name)).sort()
}

/**
 * Returns the variables whose values the services are not seen to have. That is all that is known of a deploy which has
 * read a local file or its shell.
 */
export function unconfirmedNames(view: ReadView, entries: readonly EnvEntry[], deployed: Deployed): string[] {
  const environment = new Set(deployed.services.flatMap(environmentOf))
  const passed = environmentNames(deployed)
  const interpolated = new Set(deployed.manifest?.variables.map(({ name }) => name))
  let texts: string[] | undefined
  const isConfirmed = ({ name, value }: EnvEntry): boolean => {
    if (passed.has(name)) return environment.has(`${name}=${value}`)
    // A manifest lists no empty variables.
    if (value === '' || !interpolated.has(name)) return value === '' && !interpolated.has(name)
    texts ??= deployed.services.flatMap((spec) => [...textsIn(spec), ...mountedTexts(view, spec)])
    return texts.some((text) => containsWord(text, value))
  }
  return entries.flatMap((entry) => (isConfirmed(entry) ? [] : entry.name))
}

/** Returns the variables that a deploy without stored variables has used with another value, or is not seen to have used with this one. */
export function undeployedNames(view: ReadView, entries: readonly EnvEntry[], deployed: Deployed): string[] {
  const { variables = [], checkout } = deployed.manifest ?? {}
  const interpolated = new Map(variables.map(({ name, valueDigest }) => [name, valueDigest]))
  const inEnvFile = new Map(checkout?.envFileDigests.map(({ name, digest }) => [name, digest]))
  const passed = environmentNames(deployed)
  const unconfirmed = new Set(deployed.services.length > 0 ? unconfirmedNames(view, entries, deployed) : [])
  const differs = (entry: EnvEntry): boolean => {
    const { name } = entry
    if (!interpolated.has(name) && !passed.has(name)) return false
    const digest = interpolated.get(name)
    if (isVariableDigest(digest)) return digest !== digestOf(entry)
    // A service's own `environment` may replace a value of its `env_file`.
    return unconfirmed.has(name) && inEnvFile.get(name) !== digestOf(entry)
  }
  return entries.filter(differs).map(({ name }) => name)
}

/** Returns the names in the environments of the services. */
const environmentNames = ({ services }: Deployed): Set<string> =>
  new Set(services.flatMap(environmentOf).map((entry) => entry.split('=', 1)[0]!))

const environmentOf = ({ task }: ServiceSpec): readonly string[] => task?.container?.env ?? []

/** Whether the text has the value, other than as a part of a longer word or number. */
function containsWord(text: string, value: string): boolean {
  const isLetterAt = (index: number): boolean => /[\p{L}\p{N}]/u.test(text[index] ?? '')
  for (let at = text.indexOf(value); at >= 0; at = text.indexOf(value, at + 1))
    if (!isLetterAt(at - 1) && !isLetterAt(at + value.length)) return true
  return false
}

/** Returns the strings and numbers of a specification. */
function textsIn(value: unknown): string[] {
  if (typeof value === 'string' || typeof value === 'number') return [String(value)]
  return typeof value === 'object' && value && !ArrayBuffer.isView(value) ? Object.values(value).flatMap(textsIn) : []
}

/** Returns the contents of a service's secrets and configs, which a variable may have defined. */
function mountedTexts(view: ReadView, { task }: ServiceSpec): string[] {
  const { secrets = [], configs = [] } = task?.container ?? {}
  return [
    ...secrets.map(({ secretId }) => view.get('secret', secretId)),
    ...configs.map(({ configId }) => view.get('config', configId)),
  ].map((payload) => new TextDecoder().decode(payload?.spec?.data))
}
