// Brings the services' images to the nodes before the switch, so that no download is part of the downtime.
import { membersOf } from './cluster.js'
import type { MigrationModules } from './contract.js'
import { type EngineApi, onNodes, shoalOf } from './engine-api.js'
import type { Survey } from './inventory.js'
import type { ServicePlan } from './plan-services.js'
import type { ResolvedImage } from './translate.js'

export interface ImportedImages {
  /** By service ID, for the images that get a digest. */
  readonly resolved: ReadonlyMap<string, ResolvedImage>
  readonly problems: readonly string[]
}

export async function importImages(
  modules: MigrationModules,
  survey: Survey,
  shoalNodeIds: ReadonlyMap<string, string>,
): Promise<ImportedImages> {
  const members = membersOf(survey)
  const services = survey.plan.services.filter(({ image }) => image !== null)
  const names = [...new Set(services.map(({ image }) => image!))]
  modules.log(`importing images: ${names.length}`)
  await onNodes(members, async (node) => {
    for (const failure of await modules.host(node).importImages(node.facts.docker.DockerRootDir, names))
      modules.warn(`${node.hostname}: ${failure}`)
  })

  const shoal = shoalOf(modules.local)
  const resolved = new Map<string, ResolvedImage>()
  const problems: string[] = []
  for (const plan of services) {
    const { ID, Spec } = plan.service
    const holders = async (reference: string): Promise<string[]> => {
      const found = await onNodes(members, (node) => shoalOf(modules.host(node)).find(`/images/${reference}/json`))
      return members.filter((_, i) => found[i] !== null).map(({ id }) => id)
    }
    const named = Spec.TaskTemplate.ContainerSpec!.Image
    try {
      if ((await holders(named)).length === 0) await pull(shoal, named)
      else if (needsDigest(survey, plan)) resolved.set(ID, await resolveImage(shoal, named))
    } catch (caught) {
      const text = `service ${Spec.Name}: no node has its image, and the pull failed: ${(caught as Error).message}; for a private registry, run "shoal swarm login"`
      if (plan.running.length > 0) problems.push(text)
      else modules.warn(text)
      continue
    }
    const reference = resolved.get(ID)?.reference ?? named
    const present = await holders(reference)
    const lacking = likelyNodes(survey, plan).filter((id) => !present.includes(id))
    if (lacking.length === 0) continue
    const query = new URLSearchParams({ reference, node: lacking.map((id) => shoalNodeIds.get(id)).join() })
    await shoal
      .post(`/shoal/images/distribute?${query}`)
      .catch((caught: Error) => modules.warn(`some nodes fetch ${reference} only after the switch: ${caught.message}`))
  }
  return { resolved, problems }
}

const pull = (shoal: EngineApi, reference: string): Promise<unknown> =>
  shoal.post(`/images/create?fromImage=${encodeURIComponent(reference)}`)

/**
 * Docker leaves an image without a digest if no registry has it, but `shoal stack deploy` takes one from the nodes. The
 * service gets it now, or its next deploy would replace its tasks. That is only safe if all nodes have the same image.
 */
function needsDigest(survey: Survey, { service, image }: ServicePlan): boolean {
  if (!service.Spec.Labels?.['com.docker.stack.image'] || image!.includes('sha256:')) return false
  const found = membersOf(survey).flatMap(({ facts }) => facts.images.filter(({ names }) => names.includes(image!)))
  const isFromRegistry = found.some(({ names }) => names.some((name) => name.includes('@')))
  return !isFromRegistry && new Set(found.map(({ id }) => id)).size === 1
}

async function resolveImage(shoal: EngineApi, name: string): Promise<ResolvedImage> {
  const { Descriptor, Platforms } = await shoal.get<{
    Descriptor: { digest: string }
    Platforms: { architecture: string; os: string }[] | null
  }>(`/distribution/${name}/json`)
  return {
    reference: `${name}@${Descriptor.digest}`,
    platforms: (Platforms ?? []).map(({ architecture, os }) => ({ Architecture: architecture, OS: os })),
  }
}

/** The nodes of its tasks and, if nothing restricts it, every active node. */
function likelyNodes({ inventory }: Survey, { service, running, tasks, nodeIds }: ServicePlan): string[] {
  const isFree = running.length > 0 && nodeIds.length === 0 && !service.Spec.TaskTemplate.Placement?.Constraints?.length
  return inventory.nodes
    .filter(
      ({ ID, Spec }) => (isFree && Spec.Availability === 'active') || tasks.some((task) => task.targetNodeId === ID),
    )
    .map(({ ID }) => ID)
}
