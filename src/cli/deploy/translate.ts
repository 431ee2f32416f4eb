import type { NodeJson } from '../../common/api/node.js'
import type { ProjectRecordJson } from '../../common/api/project.js'
import type { Project } from '../../compose/index.js'
import { imageOf, selectServices } from '../../compose/index.js'
import type { Existing } from '../../compose/stack/index.js'
import {
  type SwarmFacts,
  serviceKey,
  type Translation,
  translateProject,
  volumesFromSources,
} from '../../compose/translate/index.js'
import { type Api, ApiError } from '../api.js'
import { fetchExisting, type StackDeploy } from '../stack/deploy.js'
import { withSeccompProfiles } from '../stack/project.js'
import { fetchVolumesOfImage } from './image-volumes.js'
import { type PreparedImages, prepareImages } from './images.js'
import { type RestrictedPort, restrictedPortLines } from './port-defaults.js'
import { choosePorts } from './ports.js'
import { withPrivateKeys } from './private-keys.js'
import { checkConfigsForKeys, withStorableFiles } from './secrets-configs.js'
import { serviceUsers } from './service-users.js'

/** Checks the project's keys, builds its images, and translates all but its mounts. Only the services that `select` keeps get their images. */
export async function buildAndTranslate(
  run: StackDeploy,
  declared: Project,
  record: ProjectRecordJson | null,
  select: (translated: Project) => Project,
): Promise<Translation & PreparedImages & { readonly restrictedPorts: readonly RestrictedPort[] }> {
  const { api, images, flags } = run
  const input = withStorableFiles(withSeccompProfiles(declared))
  checkConfigsForKeys(input)
  const existing = await fetchExisting(api, declared.name)
  const swarm = await swarmFacts(api, declared, existing)
  // Refusals come before the builds, which take long.
  const checked = select(translateProject(input, swarm).project)
  const names = Object.keys(declared.services).filter((name) => serviceKey(declared, name) in checked.services)
  const ports = await choosePorts(run, input, { names, deployed: existing.services.map(({ Spec }) => Spec) })
  const own = selectServices(declared, names, false)
  const prepared = await prepareImages(run, own, existing, record)
  await images.resolveAll(checked, existing.services)
  if (flags.requiresDigests) images.requireResolved(checked, flags.pull ? '--pull' : undefined)
  const imageVolumes = await inheritedVolumes(run, selectServices(declared, names), volumesFromSources(declared))
  const { project, lines } = translateProject(ports.project, { ...swarm, imageVolumes })
  const allLines = [...prepared.lines, ...restrictedPortLines(ports.restricted), ...lines]
  const findUser = serviceUsers(run, project, images, 'its new private keys get the mode 444')
  const withKeys = await withPrivateKeys(project, { declared, deployed: existing.services, names, findUser })
  return { ...prepared, project: withKeys, lines: allLines, restrictedPorts: ports.restricted }
}

async function swarmFacts(api: Api, p: Project, { networks }: Existing): Promise<SwarmFacts> {
  const hasHostAddress = Object.values(p.services).some((s) => s.ports?.some((port) => port.host_ip))
  return {
    nodeAddresses: hasHostAddress ? await nodeAddresses(api) : [],
    unattachableNetworks: networks.filter((n) => n.Scope === 'swarm' && !n.Attachable).map((n) => n.Name),
  }
}

/** Empty for a user who may not list nodes. */
async function nodeAddresses(api: Api): Promise<string[]> {
  try {
    const nodes = await api.get<NodeJson[]>('/nodes')
    return [...new Set(nodes.flatMap(({ Status }) => Status?.Addr ?? []))]
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) return []
    throw error
  }
}

/** The volumes that images declare, for the services that `volumes_from` names. */
async function inheritedVolumes(
  { api, images, flags }: StackDeploy,
  p: Project,
  sources: readonly string[],
): Promise<Map<string, string[]>> {
  const volumes = new Map<string, string[]>()
  for (const name of new Set(sources)) {
    if (!p.services[name] || (flags.dryRun && !images.lookupOf(imageOf(p, name)))) continue
    volumes.set(name, await fetchVolumesOfImage(api, { stack: p.name, image: imageOf(p, name), images }))
  }
  return volumes
}
