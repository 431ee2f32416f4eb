import type { Lookup } from './interpolation.js'
import { scalarText } from './scalar.js'
import { type DocumentPath, isMapping, type Mapping, mapping, type Tree } from './tree.js'

const each = (v: Tree | undefined): [string, Mapping][] =>
  isMapping(v) ? Object.entries(v).filter((e): e is [string, Mapping] => isMapping(e[1])) : []

const items = (v: Tree | undefined): Mapping[] => (Array.isArray(v) ? v.filter(isMapping) : [])

/** Adds the defaults of the specification for keys that are missing. */
export function setDefaults(model: Mapping, isStack: boolean): void {
  for (const [, s] of each(model.services)) {
    if (isMapping(s.build)) s.build.context ??= '.'
    if (!isStack) for (const secret of items(s.secrets)) secret.target ??= `/run/secrets/${secret.source}`
    for (const port of items(s.ports)) {
      port.protocol ??= 'tcp'
      port.mode ??= 'ingress'
    }
    const deploy = isMapping(s.deploy) && isMapping(s.deploy.resources) ? s.deploy.resources.reservations : null
    for (const device of [...items(s.gpus), ...(isMapping(deploy) ? items(deploy.devices) : [])])
      if (!('device_ids' in device)) device.count ??= 'all'
  }
}

/** Fills in variables that are named without a value, if they are known here. */
export function resolveEnvironment(model: Mapping, lookup: Lookup): void {
  for (const [, s] of each(model.services)) {
    const { environment } = s
    if (Array.isArray(environment))
      for (const [i, v] of environment.entries()) {
        const value = typeof v === 'string' && !v.includes('=') ? lookup(v) : undefined
        if (value !== undefined) environment[i] = `${v}=${value}`
      }
  }
  for (const section of [model.secrets, model.configs])
    for (const [, f] of each(section)) {
      const value = typeof f.environment === 'string' ? lookup(f.environment) : undefined
      if (value !== undefined) f.content = value
    }
}

/** Adds what a project implies: the default network, dependencies between services, and the names of its resources. */
export function normalize(model: Mapping, name: string | null, lookup: Lookup): void {
  let usesDefault = false
  for (const [, s] of each(model.services)) {
    if (s.pull_policy === 'if_not_present') s.pull_policy = 'missing'
    if (!('network_mode' in s)) {
      if (!isMapping(s.networks) || Object.keys(s.networks).length === 0) s.networks = mapping({ default: null })
      usesDefault ||= 'default' in s.networks
    }
    if (isMapping(s.build)) {
      if (!('dockerfile' in s.build || 'dockerfile_inline' in s.build)) s.build.dockerfile = 'Dockerfile'
      if (s.build.args !== undefined) s.build.args = resolveBareKeys(s.build.args, lookup, false)
    }
    if (s.environment !== undefined) s.environment = resolveBareKeys(s.environment, lookup, true)
    // An image mount may name a service, for the image that the service builds.
    for (const v of items(s.volumes)) {
      const source = v.type === 'image' && isMapping(model.services) ? model.services[String(v.source)] : null
      if (name !== null && isMapping(source) && source.build && !source.image) v.source = `${name}-${v.source}`
    }
    implyDependencies(s)
  }
  if (usesDefault) {
    const networks = isMapping(model.networks) ? model.networks : mapping()
    networks.default ??= null
    model.networks = networks
  }
  for (const section of ['networks', 'volumes', 'configs', 'secrets']) {
    const all = model[section]
    if (!isMapping(all)) continue
    for (const [key, v] of Object.entries(all)) {
      const resource = isMapping(v) ? v : mapping()
      if (/^(true|yes|y|on)$/i.test(scalarText((resource.external ?? false) as string))) resource.name ??= key
      else if (name !== null) resource.name ??= `${name}_${key}`
      all[key] = resource
    }
  }
}

function resolveBareKeys(value: Tree, lookup: Lookup, keepsUnknown: boolean): Tree {
  if (Array.isArray(value))
    return value.flatMap((v): Tree[] => {
      if (typeof v !== 'string' || v.includes('=')) return [v]
      const found = lookup(v)
      return found !== undefined ? [`${v}=${found}`] : keepsUnknown ? [v] : []
    })
  if (!isMapping(value)) return value
  for (const [k, v] of Object.entries(value)) {
    if (v !== null) continue
    const found = lookup(k)
    if (found !== undefined) value[k] = found
    else if (!keepsUnknown) delete value[k]
  }
  return value
}

/** Adds dependencies on services whose network, links, namespaces or volumes this one uses. */
function implyDependencies(s: Mapping): void {
  const all = isMapping(s.depends_on) ? s.depends_on : mapping()
  const imply = (service: string, restart: boolean): void => {
    all[service] ??= mapping({ condition: 'service_started', restart, required: true })
  }
  for (const link of Array.isArray(s.links) ? s.links : []) imply(String(link).split(':')[0]!, true)
  for (const key of ['network_mode', 'ipc', 'pid', 'uts', 'cgroup']) {
    const mode = s[key]
    if (typeof mode === 'string' && mode.startsWith('service:')) imply(mode.slice('service:'.length), true)
  }
  for (const from of Array.isArray(s.volumes_from) ? s.volumes_from : [])
    if (!String(from).startsWith('container:')) imply(String(from).split(':')[0]!, false)
  if (Object.keys(all).length > 0) s.depends_on = all
}

/**
 * Checks that the keys which say where a volume, secret or config comes from do not contradict each other.
 *
 * @throws invalid `composeFile` with the place of the mistake
 */
export function checkResources(model: Mapping, top: DocumentPath): void {
  const check = (section: string, key: string, v: Mapping, sources: readonly string[]): void => {
    const at = top.down(model, section).down(model[section] as Mapping, key)
    const isExternal = v.external === true || v.external === 'true'
    const given = sources.filter((s) => s in v)
    if (given.length > 1) at.fail(`${given.join(' and ')} are mutually exclusive`)
    if (sources.length > 0 && given.length === 0 && !('external' in v) && !('driver' in v))
      at.fail(`one of ${sources.join(', ')} must be given, or external: true`)
    if (sources.length > 0 || !isExternal) return
    const other = Object.keys(v).find((k) => k !== 'name' && k !== 'external' && !k.startsWith('x-'))
    if (other)
      at.down(v, other).fail(`an external ${section.slice(0, -1)} cannot be configured: remove ${other} or external`)
  }
  for (const [k, v] of each(model.volumes)) check('volumes', k, v, [])
  for (const [k, v] of each(model.configs)) check('configs', k, v, ['file', 'environment', 'content'])
  for (const [k, v] of each(model.secrets)) check('secrets', k, v, ['file', 'environment'])
}
