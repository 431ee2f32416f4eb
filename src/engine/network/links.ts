import { conflict, shortId } from '../../common/index.js'
import type { PortPublication, SandboxLink } from '../../overlay/index.js'
import type { Container } from '../container/container.js'
import { aliasOf, parseLink } from '../container/link-spec.js'
import { parseVolumesFrom } from '../container/mount-spec.js'
import { sharedWith } from '../container/record.js'
import type { EngineContext } from '../context.js'
import type { ContainerView } from '../contract.js'

interface Link {
  readonly reference: string
  readonly alias: string
  /** Null if that container was removed since. */
  readonly other: Container | null
  /** The container's present address; "" while it does not run. */
  readonly address: string
}

/** The container that owns the network namespace of `reference`, if any. */
function linked(ctx: EngineContext, reference: string): Container | null {
  try {
    const other = ctx.registry.find(reference)
    const owner = sharedWith(other.record.networkMode)
    return owner === null ? other : linked(ctx, owner)
  } catch {
    return null
  }
}

function linksOf(ctx: EngineContext, container: Container): Link[] {
  return (container.record.hostConfig.Links ?? []).map((text) => {
    const { reference, alias } = parseLink(text)
    const other = linked(ctx, reference)
    const { networkMode } = container.record
    // Containers on the default network reach only others on it.
    const only = networkMode === 'bridge' || networkMode === 'default' ? ctx.networks.findNetwork('bridge').id : null
    const endpoint = other?.sandbox?.endpoints.find((e) => e.ipv4Address && (only === null || e.networkId === only))
    return { reference, alias, other, address: endpoint?.ipv4Address ?? '' }
  })
}

/**
 * The containers that have to start first: those that the container is linked to, shares a namespace with, or has
 * volumes from.
 */
export function dependenciesOf(ctx: EngineContext, { record }: Container): Container[] {
  const { Links, PidMode = '', IpcMode = '', VolumesFrom } = record.hostConfig
  const direct = [
    ...[record.networkMode, PidMode, IpcMode].flatMap((mode) => /^container:(.*)$/.exec(mode)?.[1] ?? []),
    ...(VolumesFrom ?? []).map((text) => parseVolumesFrom(text).container),
  ]
  return [
    ...(Links ?? []).flatMap((link) => linked(ctx, parseLink(link).reference) ?? []),
    ...direct.flatMap((reference) => (ctx.registry.has(reference) ? ctx.registry.find(reference) : [])),
  ]
}

/**
 * What `--link name:alias` gives a container: lines of /etc/hosts, the present addresses, and the ports that are open
 * with `icc=false`.
 */
export function sandboxLinks(ctx: EngineContext, container: Container): SandboxLink[] {
  return linksOf(ctx, container).map((link) => {
    const { reference, alias, other, address } = link
    if (other?.sandbox && !address)
      throw conflict('linkElsewhere', `Cannot link to /${other.name}, as it does not belong to the default network`)
    if (!other || !address)
      throw conflict(
        'linkNotRunning',
        `Cannot link to a non running container: /${other?.name ?? reference} AS /${container.name}/${alias}`,
      )
    return sandboxLink(other, alias, address)
  })
}

function sandboxLink(other: Container, alias: string, address: string): SandboxLink {
  const { config, hostConfig } = other.record
  const names = [...new Set([alias, config.Hostname || shortId(other.id), other.name])]
  const exposed = new Set([...Object.keys(config.ExposedPorts ?? {}), ...Object.keys(hostConfig.PortBindings ?? {})])
  const ports = [...exposed].map((key) => {
    const [port, protocol = 'tcp'] = key.split('/')
    return { port: Number(port), protocol: protocol as PortPublication['protocol'] }
  })
  return { address, names, ports }
}

/** Updates running containers that are linked to one whose address has changed, or that is gone. */
export async function refreshLinks(ctx: EngineContext, containers: readonly Container[]): Promise<void> {
  for (const container of containers) {
    if (!container.sandbox || !['bridge', 'default'].includes(container.record.networkMode)) continue
    const links = linksOf(ctx, container).flatMap(({ alias, other, address }) =>
      other && address ? [sandboxLink(other, alias, address)] : [],
    )
    if (ctx.networks.sandbox(container.id)) await ctx.networks.setLinks(container.id, links)
  }
}

/** Changes the name in links when a container is renamed: they name a container, and follow it. */
export async function renameInLinks(ctx: EngineContext, oldName: string, newName: string): Promise<void> {
  for (const { record } of ctx.registry.all()) {
    const links = record.hostConfig.Links
    if (!links?.some((link) => parseLink(link).reference === oldName)) continue
    record.hostConfig.Links = links.map((link) =>
      parseLink(link).reference === oldName ? `${newName}:${aliasOf(link)}` : link,
    )
    await ctx.store.put(record)
  }
}

/** Removes links to a removed container. A link is to one container, not to a later one with the same name. */
export async function dropLinksTo(ctx: EngineContext, removed: Container): Promise<void> {
  for (const { record } of ctx.registry.all()) {
    const links = record.hostConfig.Links ?? []
    const rest = links.filter((link) => linked(ctx, link.split(':')[0]!) !== removed)
    if (rest.length === links.length) continue
    record.hostConfig.Links = rest.length > 0 ? rest : null
    await ctx.store.put(record)
  }
}

/** By id: the names that containers have in others by links, as "/other/alias". */
export function linkNames(
  containers: readonly Pick<ContainerView, 'id' | 'name' | 'hostConfig'>[],
): Map<string, string[]> {
  const names = new Map<string, string[]>()
  for (const parent of containers)
    for (const link of parent.hostConfig.Links ?? []) {
      const { reference } = parseLink(link)
      const child = containers.find((c) => c.name === reference || c.id.startsWith(reference))
      if (child) names.getOrInsert(child.id, []).push(`/${parent.name}/${aliasOf(link)}`)
    }
  return names
}

/** The links as inspect shows them: "/name:/container/alias". */
export const formatLinks = (name: string, links: readonly string[]): string[] =>
  links.map((text) => {
    const { reference, alias } = parseLink(text)
    return `/${reference}:/${name}/${alias}`
  })

/**
 * The variables of legacy links (docker's "Environment variables" of `--link`): ALIAS_NAME, ALIAS_PORT with the lowest
 * exposed port, ALIAS_PORT_80_TCP with its parts for each port, and the other container's environment as ALIAS_ENV_X.
 * Only links on the default bridge have them.
 */
export function linkEnvironment(ctx: EngineContext, container: Container): string[] {
  if (!['bridge', 'default'].includes(container.record.networkMode)) return []
  return linksOf(ctx, container).flatMap(({ alias, other, address }) => {
    if (!other || !address) return []
    const prefix = alias.replace(/-/g, '_').toUpperCase()
    const ports = Object.keys(other.record.config.ExposedPorts ?? {})
      .map((key) => {
        const [port = '', protocol = 'tcp'] = key.split('/')
        return { port, protocol }
      })
      .sort((a, b) => Number(a.port) - Number(b.port) || a.protocol.localeCompare(b.protocol))
    const url = (p: (typeof ports)[number]): string => `${p.protocol}://${address}:${p.port}`
    return [
      ...(ports[0] ? [`${prefix}_PORT=${url(ports[0])}`] : []),
      ...ports.flatMap((p) => {
        const name = `${prefix}_PORT_${p.port}_${p.protocol.toUpperCase()}`
        return [`${name}=${url(p)}`, `${name}_ADDR=${address}`, `${name}_PORT=${p.port}`, `${name}_PROTO=${p.protocol}`]
      }),
      `${prefix}_NAME=/${container.name}/${alias}`,
      ...(other.record.config.Env ?? [])
        .filter((e) => e.includes('=') && !/^(PATH|HOME)=/.test(e))
        .map((e) => `${prefix}_ENV_${e}`),
    ]
  })
}
