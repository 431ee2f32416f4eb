// Makes Shoal's networks, secrets and configs equal to Docker's.
import type { MigrationModules } from './contract.js'
import { dockerOf, type EngineApi, EngineError, onNodes, poll, shoalOf } from './engine-api.js'
import type { Survey } from './inventory.js'
import type { Network, Payload } from './objects.js'
import { isImportedNetwork } from './plan.js'
import type { Progress } from './progress.js'
import { type IdMap, translateNetwork } from './translate.js'

type Kind = 'network' | 'secret' | 'config'

interface Wanted {
  readonly kind: Kind
  readonly name: string
  /** Changes when the object is created again or updated in Docker. */
  readonly version: string
  readonly body: object
}

/**
 * An object may have been replaced in Docker under the same name since the last run. So the progress says which version
 * Shoal has, and it is saved between the removal of the old objects and the creation of the new ones.
 */
export async function importObjects(
  modules: MigrationModules,
  survey: Survey,
  before: Progress,
): Promise<{ progress: Progress; ids: Omit<IdMap, 'node'> }> {
  const shoal = shoalOf(modules.local)
  const wanted = wantedObjects(survey)
  const imported = Object.fromEntries(wanted.map(({ kind, name, version }) => [`${kind} ${name}`, version]))
  const needsOwnIngress = wanted.some(({ body }) => (body as Network).Ingress)
  for (const [key, { path, isIngress }] of await listObjects(shoal)) {
    const isOutdated = key in before.imported && before.imported[key] !== imported[key]
    if (isOutdated || (isIngress && needsOwnIngress && !(key in before.imported))) {
      await shoal.delete(path)
      await poll(modules.clock, async () => ((await shoal.find(path)) ? `${key} is still being removed` : null))
    }
  }
  const progress = { ...before, imported }
  await modules.progress.save(progress)

  await createNodeObjects(modules, survey)
  const present = await listObjects(shoal)
  for (const { kind, name, body } of wanted.filter((object) => !present.has(`${object.kind} ${object.name}`))) {
    modules.log(`creating ${kind} ${name}`)
    await shoal.post(`/${kind}s/create`, body).catch((caught: Error) => {
      throw new Error(`failed to create ${kind} ${name}: ${caught.message}`)
    })
  }

  const created = await listObjects(shoal)
  const idsOf = (kind: Kind, all: readonly Payload[]): Map<string, string> =>
    new Map(
      all.flatMap(({ ID, Spec }): [string, string][] => {
        const object = created.get(`${kind} ${Spec.Name}`)
        return object ? [[ID, object.id]] : []
      }),
    )
  const { networks, secrets, configs } = survey.inventory
  const network = new Map(networks.map(({ Id, Name }) => [Id, Name]))
  return { progress, ids: { network, secret: idsOf('secret', secrets), config: idsOf('config', configs) } }
}

function wantedObjects({ inventory, plan, secretValues }: Survey): Wanted[] {
  const isCreated = (kind: Kind, name: string): boolean =>
    plan.items.some((i) => i.kind === kind && i.name === name && i.action === 'create' && i.problems.length === 0)
  const payload = (kind: Kind, { ID, Version, Spec }: Payload, Data: string | undefined): Wanted => ({
    kind,
    name: Spec.Name,
    version: `${ID} ${Version.Index}`,
    body: { ...Spec, Data },
  })
  const networks = inventory.networks
    .filter((network) => isImportedNetwork(network) && !isDefaultIngress(network))
    // An ingress network takes a subnet that is free after the others have theirs.
    .sort((a, b) => Number(a.Ingress ?? false) - Number(b.Ingress ?? false))
  return [
    ...networks.map((n): Wanted => ({ kind: 'network', name: n.Name, version: n.Id, body: translateNetwork(n) })),
    ...inventory.secrets.map((secret) => payload('secret', secret, secretValues.get(secret.ID)?.toString('base64'))),
    ...inventory.configs.map((config) => payload('config', config, config.Spec.Data)),
  ].filter(({ kind, name }) => isCreated(kind, name))
}

const isDefaultIngress = (network: Network): boolean =>
  network.Ingress === true &&
  network.Name === 'ingress' &&
  Object.keys(translateNetwork(network).Options ?? {}).length === 0

/** Shoal's objects by kind and name. */
async function listObjects(shoal: EngineApi): Promise<Map<string, { id: string; path: string; isIngress?: boolean }>> {
  const all = new Map<string, { id: string; path: string; isIngress?: boolean }>()
  for (const { Id, Name, Scope, Ingress } of await shoal.get<Network[]>('/networks'))
    if (Scope === 'swarm') all.set(`network ${Name}`, { id: Id, path: `/networks/${Id}`, isIngress: Ingress })
  for (const kind of ['secret', 'config'])
    for (const { ID, Spec } of await shoal.get<Payload[]>(`/${kind}s`))
      all.set(`${kind} ${Spec.Name}`, { id: ID, path: `/${kind}s/${ID}` })
  return all
}

/** What each node has for itself: the configuration of macvlan networks, and volumes whose data is elsewhere. */
async function createNodeObjects(modules: MigrationModules, { inventory, plan }: Survey): Promise<void> {
  const configs = new Set(inventory.networks.flatMap((network) => network.ConfigFrom?.Network || []))
  await onNodes(inventory.addresses, async (node) => {
    const host = modules.host(node)
    const shoal = shoalOf(host)
    for (const name of configs) {
      const path = `/networks/${encodeURIComponent(name)}`
      const config = await dockerOf(host).find<Network>(path)
      if (config && !(await shoal.find(path))) await shoal.post('/networks/create', translateNetwork(config))
    }
    for (const { nodeId, volume } of plan.volumes.flatMap(({ external }) => external)) {
      const { Name, Driver, Options, Labels } = volume
      if (nodeId === node.id)
        await shoal.post('/volumes/create', { Name, Driver, DriverOpts: Options, Labels }).catch((caught: unknown) => {
          // The plan reports a missing plugin for the nodes that need it.
          if (!(caught instanceof EngineError) || caught.status !== 404) throw caught
        })
    }
  })
}
