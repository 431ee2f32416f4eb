// Asks the nodes for what a plan needs to know.

import { type DeployRequest, type Node, NodeState } from '#proto'
import type { ComposeHost, ComposeResources } from '../../../common/api/compose-host.js'
import type { CheckoutJson, CheckoutSource, HostPathJson } from '../../../common/api/project-plan.js'
import { conflict, ShoalError } from '../../../common/index.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { isContentDigest, type PartState, walOf } from '../../../common/rules/source-files.js'
import type { SourceContents, SourceStatus } from '../../../common/rules/volume-source.js'
import { hostnameOf, isLostNode } from '../../objects/index.js'
import { isRestricted } from '../../stack-policy/index.js'
import { ownVolumeFilter, requireOwnVolume } from '../../stack-policy/volumes.js'
import type { ReadView } from '../../store/index.js'
import { lacksWantedVersion } from '../../volume-model/index.js'
import { locateSource } from '../../volumes/locate-source.js'
import { revisionsOf } from '../stacks/revisions.js'
import { servicesOf } from '../stacks/steps.js'
import { type NodeFacts, refusal } from './contract.js'
import { neededConversions } from './conversions.js'
import { authorizeImport, importNode, mountedForm } from './imports.js'
import { askNode, composePath, hostPathRoute, type NodeModules, sourcePath } from './nodes.js'
import { projectRecord } from './record.js'

/** How long a node may take to list a project's containers, to measure a volume, and to compare one, in ms. */
const LIST_TIMEOUT_MS = 10_000
const MEASURE_TIMEOUT_MS = 20_000
const COMPARE_TIMEOUT_MS = 10 * 60_000

interface FactsRequest {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly checkout: CheckoutJson
  readonly isDryRun: boolean
}

/** @throws forbidden if a deployer asks about a volume of another stack */
export async function gatherFacts(modules: NodeModules, asked: FactsRequest): Promise<NodeFacts> {
  const { view, request, checkout, isDryRun } = asked
  const { stack, caller, services } = request
  if (isRestricted(caller)) for (const { Volume } of checkout.Sources) requireOwnVolume(view, caller, Volume)
  // Beside a stack, containers are only worth a warning, which the specifications do not depend on.
  const needsHosts = services.length > 0 || servicesOf(view, stack).length === 0
  const [hosts, sources, dataBytes] = await Promise.all([
    needsHosts ? findComposeHosts(modules, view, stack) : { composeHosts: [], unreachable: [] },
    Promise.all(checkout.Sources.map(async ({ Volume }) => [Volume, await inspect(modules, view, Volume)] as const)),
    isDryRun ? measureConversions(modules, view, request) : new Map<string, number>(),
  ])
  const isOwn = isRestricted(caller) ? ownVolumeFilter(view, caller) : () => true
  const all = new Map<string, SourceStatus | ShoalError>(sources)
  // A takeover also copies anonymous volumes.
  if (hosts.composeHosts.some((host) => host.Containers.length > 0))
    for (const { Name, Group } of checkout.Volumes)
      if (Group && isOwn(Name) && !all.has(Name)) all.set(Name, await inspect(modules, view, Name))
  const hostPaths = new Map<string, (HostPathJson & { node: Node }) | ShoalError>()
  for (const wanted of checkout.Imports.filter((other) => mountedForm(view, stack, other) !== 'volume')) {
    authorizeImport(view, caller, { stack, path: wanted.Path, volume: wanted.Volume })
    all.set(wanted.Volume, await inspect(modules, view, wanted.Volume))
    const find = (): Node =>
      importNode({ view, stack, checkout, record: projectRecord(view, stack) }, wanted, hosts.composeHosts)
    hostPaths.set(wanted.Path, await inspectHostPath(modules, wanted.Path, find).catch(ShoalError.from))
  }
  const parts = new Map<string, Map<string, PartState>>()
  for (const local of checkout.Sources.filter(({ Volume }) => !(all.get(Volume) instanceof ShoalError))) {
    const states = await describeParts(modules, view, local)
    if (states) parts.set(local.Volume, states)
  }
  return { ...hosts, sources: all, parts, hostPaths, dataBytes }
}

async function inspectHostPath(
  modules: NodeModules,
  path: string,
  find: () => Node,
): Promise<HostPathJson & { node: Node }> {
  const node = find()
  const refuse = (why: string): Error =>
    conflict('hostPathUnavailable', `cannot import ${path} from ${hostnameOf(node)}: ${why}`)
  if (isLostNode(node)) throw refuse('it is down. Start that host')
  const request = { nodeId: node.id, path: hostPathRoute(path), timeoutMs: COMPARE_TIMEOUT_MS }
  const found = await askNode<HostPathJson>(modules, request).catch(({ message }: Error) => {
    throw refuse(message)
  })
  return { ...found, node }
}

/** Asks the home about the parts and the write-ahead logs of binary ones, and with `--replace` about the whole volume. Null if it is not asked. */
async function describeParts(
  modules: NodeModules,
  view: ReadView,
  { Volume, Parts, Replaces, IsSent }: CheckoutSource,
): Promise<Map<string, PartState> | null> {
  const names = Replaces ? [''] : Parts.map(({ Name }) => Name)
  const node = names.length > 0 && !IsSent ? locateSource(view, Volume).node : null
  if (!node) return null
  const request = { nodeId: node.id, path: `${sourcePath(Volume)}/parts`, timeoutMs: COMPARE_TIMEOUT_MS }
  const ReadParts = Parts.filter(({ Digest }) => isContentDigest(Digest)).map(({ Name }) => Name)
  const ask = async (asked: readonly string[]): Promise<(readonly [string, PartState])[]> => {
    const answer = await askNode<{ Parts: PartState[] }>(modules, {
      ...request,
      body: { Parts: asked, ReadParts },
    }).catch(({ message }: Error) => {
      throw conflict('volumeUnavailable', `failed to read volume ${Volume} on ${hostnameOf(node)}: ${message}`)
    })
    return asked.map((name, i) => [name, answer.Parts[i]!])
  }
  const states = await ask(names)
  const logs = states.flatMap(([name, { Type }]) => (Type === 'other' && name !== '' ? walOf(name) : []))
  return new Map([...states, ...(logs.length > 0 ? await ask(logs) : [])])
}

/** The facts for a new copy: its writable paths have the contents of the source's. @throws conflict; forbidden */
export async function gatherCopyFacts(
  modules: NodeModules,
  { view, request, checkout }: FactsRequest,
): Promise<NodeFacts> {
  const { stack, caller, project } = request
  const { source } = project!.copy!
  const [host] = (await findComposeHosts(modules, view, stack)).composeHosts.filter((h) => h.Containers.length > 0)
  if (host)
    throw refusal(`project ${stack} has containers of "compose up" on ${host.Hostname}: choose another name with -p`)
  const original = (volume: string): string => nameInCopy(volume, { source: stack, stack: source })
  const inspected = [...checkout.Sources, ...checkout.Imports].map(async ({ Volume }) => {
    const name = original(Volume)
    if (isRestricted(caller)) requireOwnVolume(view, caller, name)
    const status = await inspect(modules, view, name)
    // The copy begins with the version that is installed.
    return [Volume, status instanceof ShoalError ? status : { ...status, WantedVersion: '' }] as const
  })
  const sources = new Map(await Promise.all(inspected))
  const parts = new Map<string, Map<string, PartState>>()
  for (const local of checkout.Sources.filter(({ Volume }) => !(sources.get(Volume) instanceof ShoalError))) {
    const states = await describeParts(modules, view, { ...local, Volume: original(local.Volume) })
    if (states) parts.set(local.Volume, states)
  }
  return { composeHosts: [], unreachable: [], sources, parts, hostPaths: new Map(), dataBytes: new Map() }
}

/** @throws conflict if a rollback would mount data that is a single file as a directory, or the reverse */
export async function checkRollbackMounts(modules: NodeModules, view: ReadView, request: DeployRequest): Promise<void> {
  const { stack, caller, options, restorePoint } = request
  if (!options?.rollbackTo || restorePoint) return
  const earlier = revisionsOf(view, stack).find(({ number }) => number === options.rollbackTo)?.manifest?.paths ?? []
  const present = projectRecord(view, stack)?.manifest?.paths ?? []
  for (const { path, kind, source, fileName } of earlier) {
    if (kind !== 'volume' || present.some((now) => now.source === source && now.fileName === fileName)) continue
    if (isRestricted(caller)) requireOwnVolume(view, caller, source)
    const status = await inspect(modules, view, source)
    const contents = status instanceof ShoalError ? null : status.Contents
    if (contents?.State !== 'data' || (contents.Version?.FileName ?? fileName) === fileName) continue
    const [then, now] = fileName ? ['file', 'directory'] : ['directory', 'file']
    throw refusal(
      `revision ${options.rollbackTo} mounts ${path} as a ${then}, and it is now a ${now} that a container has written to: deploy that release from its checkout instead, which keeps the data`,
    )
  }
}

async function findComposeHosts(
  modules: NodeModules,
  view: ReadView,
  stack: string,
): Promise<Pick<NodeFacts, 'composeHosts' | 'unreachable'>> {
  const composeHosts: ComposeHost[] = []
  const unreachable: string[] = []
  await Promise.all(
    view.list('node').map(async (node) => {
      const request = { nodeId: node.id, path: composePath(stack), timeoutMs: LIST_TIMEOUT_MS }
      // The node may have just gone down, or its version may not have the route.
      const found =
        node.status?.state === NodeState.NODE_READY &&
        (await askNode<ComposeResources>(modules, request).catch(() => null))
      if (!found) unreachable.push(hostnameOf(node))
      else if (found.Dockerd || found.Containers.length + found.Networks.length + found.Volumes.length > 0)
        composeHosts.push({ ...found, NodeID: node.id, Hostname: hostnameOf(node) })
    }),
  )
  composeHosts.sort((a, b) => (a.Hostname < b.Hostname ? -1 : 1))
  return { composeHosts, unreachable: unreachable.sort() }
}

async function inspect(modules: NodeModules, view: ReadView, name: string): Promise<SourceStatus | ShoalError> {
  try {
    const { node, volume } = locateSource(view, name)
    const ask = (nodeId: string): Promise<SourceContents> =>
      askNode<SourceContents>(modules, { nodeId, path: sourcePath(name), timeoutMs: COMPARE_TIMEOUT_MS }).catch(
        ({ message }: Error) => {
          throw conflict('volumeUnavailable', `failed to read volume ${name} on ${hostnameOf(node!)}: ${message}`)
        },
      )
    return {
      Contents: node && (await ask(node.id)),
      Hostname: node ? hostnameOf(node) : '',
      WantedVersion: volume?.source && !lacksWantedVersion(view, volume) ? volume.source.version : '',
    }
  } catch (error) {
    return ShoalError.from(error)
  }
}

/** A conversion whose data cannot be measured is left out. */
async function measureConversions(
  modules: NodeModules,
  view: ReadView,
  { services, caller }: DeployRequest,
): Promise<Map<string, number>> {
  const isOwn = isRestricted(caller) ? ownVolumeFilter(view, caller) : () => true
  const measured = new Map<string, number>()
  const specs = services.map(({ spec }) => spec!)
  for (const { name, copies } of neededConversions(view, { specs })) {
    const sizes = await Promise.all(
      copies.map(async ({ node, copy }) => {
        const path = `/shoal/node/volume-copies?${new URLSearchParams({ size: 'true', name: copy.name })}`
        const request = { nodeId: node.id, path, timeoutMs: MEASURE_TIMEOUT_MS }
        type Answer = { Copies: { ID: string; Size: number }[] }
        const answer = isOwn(copy.name) ? await askNode<Answer>(modules, request).catch(() => null) : null
        return answer?.Copies.find(({ ID }) => ID === copy.id)?.Size ?? Number.NaN
      }),
    )
    const total = sizes.reduce((sum, size) => sum + size, 0)
    if (!Number.isNaN(total)) measured.set(name, total)
  }
  return measured
}
