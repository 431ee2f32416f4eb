import type { VolumeListJson } from '../../common/api/volume.js'
import { remove, stop } from '../../compose/executor/engine.js'
import { runHooks } from '../../compose/executor/hooks.js'
import { hookContainers, removeHookContainers } from '../../compose/executor/pre-start.js'
import { inDependencyOrder } from '../../compose/executor/stop.js'
import {
  type Container,
  containerName,
  imageOf,
  inOrder,
  LABEL,
  type Project,
  withDependents,
  withoutUnused,
} from '../../compose/index.js'
import { type Command, Exit, whole } from '../command.js'
import { anonymousVolumesOf, style } from './bring-up.js'
import type { Context } from './context.js'
import { stackRefusal } from './deployed.js'
import { Progress } from './progress.js'

interface DownFlags {
  readonly removeOrphans?: boolean
  readonly timeout?: number
  readonly volumes?: boolean
  readonly rmi?: string
  readonly dryRun?: boolean
}

interface Named {
  readonly Id: string
  readonly Name: string
  readonly Labels: Readonly<Record<string, string>> | null
}

export function registerDown(parent: Command, context: Context): void {
  parent
    .command('down')
    .description('Stop and remove containers, networks')
    .argument('[service...]')
    .option('--remove-orphans', 'remove containers for services not defined in the Compose file')
    .option('-t, --timeout <seconds>', 'specify a shutdown timeout in seconds', whole)
    .option(
      '-v, --volumes',
      'remove named volumes declared in the "volumes" section of the Compose file and anonymous volumes attached to containers',
    )
    .option(
      '--rmi <which>',
      'remove images used by services. "local" remove only images that don\'t have a custom tag ("local"|"all")',
    )
    .option('--dry-run', 'show the planned changes without applying them')
    .action((services: string[], f: DownFlags) => down(context, services, f))
}

export async function down(context: Context, services: readonly string[], flags: DownFlags): Promise<void> {
  const f = { ...flags, removeOrphans: flags.removeOrphans ?? context.isSet('COMPOSE_REMOVE_ORPHANS') }
  if (f.rmi !== undefined && f.rmi !== 'local' && f.rmi !== 'all')
    throw new Exit(1, `invalid value for --rmi: ${JSON.stringify(f.rmi)}: use local or all`)
  const { name, project } = context.projectOrName()
  for (const s of services)
    if (project && !(s in project.services) && !(s in project.disabled)) throw new Exit(1, `no such service: ${s}`)
  if (await context.usesStack({ oneOff: f.removeOrphans })) throw stackRefusal(name, 'down')
  const api = await context.api()
  const label = { label: [`${LABEL.project}=${name}`] }
  const [all, labelledNetworks, labelledVolumes, allHooks] = await Promise.all([
    // Services that depend on a named one are removed too.
    context.containers(name, { services: withDependents(project, services), oneOff: f.removeOrphans }),
    services.length > 0 ? [] : api.get<Named[]>('/networks', { filters: label }),
    f.volumes ? api.get<VolumeListJson>('/volumes', { filters: label }).then((v) => v.Volumes ?? []) : [],
    hookContainers(api, name),
  ])
  const isOrphan = (c: Container): boolean =>
    project !== null &&
    !(c.Labels[LABEL.service]! in project.services) &&
    !(c.Labels[LABEL.service]! in project.disabled)
  const containers = all.filter((c) => f.removeOrphans || !isOrphan(c))
  const leftHooks = allHooks.filter(
    (c) => services.length === 0 || withDependents(project, services).includes(c.Labels[LABEL.service]!),
  )
  const external = Object.values(project?.networks ?? {}).flatMap((n) => (n.external ? [n.name] : []))
  const networks = labelledNetworks.filter((n) => !external.includes(n.Name))
  const isRemoved = removedVolumes(project, services, containers)
  const declaredVolumes = labelledVolumes.filter((v) => isRemoved(v.Name))
  // A stack has the same names for its volumes and images.
  const { IsDeployed } = await context.deployed()
  const volumes = IsDeployed ? [] : declaredVolumes
  const removedImages = IsDeployed ? [] : images(project, f.rmi, services)
  for (const { Name } of IsDeployed ? declaredVolumes : [])
    context.warn(
      `the volume ${Name} is kept, since the stack may use it: "shoal volume rm" removes one that it does not`,
    )
  if (IsDeployed && f.rmi) context.warn('the images are kept, since the stack may use them')
  if (project && services.length === 0) {
    const declared = Object.values(project.volumes).map((v) => v.name)
    for (const { Name } of labelledVolumes.filter((v) => !declared.includes(v.Name)))
      context.warn(`the volume ${Name} is kept, since the files do not declare it: "shoal volume rm" removes it`)
  }
  if (f.volumes && services.length > 0)
    for (const volume of [...volumes.map((v) => `the volume ${v.Name}`), ...containers.flatMap(anonymousVolumesOf)])
      context.warn(`--volumes discards ${volume}`)
  if (f.dryRun || context.flags().dryRun) {
    const lines = [
      ...[...leftHooks, ...containers].map((c) => `Container ${containerName(c)}`),
      ...volumes.map((v) => `Volume ${v.Name}`),
      ...networks.map((n) => `Network ${n.Name}`),
    ]
    return context.cli.out(lines.map((l) => `DRY-RUN MODE -  ${l}  Remove\n`).join(''))
  }
  if (leftHooks.length + containers.length + networks.length + volumes.length === 0 && !f.rmi)
    return context.cli.err(`Warning: No resource found to remove for project "${name}".\n`)
  using progress = new Progress(context.cli, style(context))
  const removeResource = async (resource: string, path: string, query: Record<string, boolean> = {}): Promise<void> => {
    progress.report(resource, 'Removing')
    try {
      await api.delete(path, query)
      progress.report(resource, 'Removed')
    } catch (e) {
      const { status } = e as { status?: number }
      if (status === 404) return progress.report(resource, 'Removed')
      if (status === 409 || status === 403) return progress.report(resource, 'Resource is still in use')
      progress.report(resource, 'Error')
      throw e
    }
  }
  await removeHookContainers(api, leftHooks)
  // A container can be stopped once its dependents have stopped. Their removal goes on in the meantime.
  const removals: Promise<void>[] = []
  await inDependencyOrder('dependents', project, containers, async (c) => {
    const resource = `Container ${containerName(c)}`
    progress.report(resource, 'Stopping')
    const hooks = c.State === 'running' ? project?.services[c.Labels[LABEL.service]!]?.pre_stop : []
    await runHooks(api, hooks, c.Id).catch((e: Error) => context.warn(e.message))
    await stop(api, c, f.timeout)
    const removal = remove(api, c, f.volumes ?? false).then(() => progress.report(resource, 'Removed'))
    removal.catch(() => {}) // `Promise.all` below reports it
    removals.push(removal)
  })
  await Promise.all(removals)
  await Promise.all([
    ...volumes.map((v) => removeResource(`Volume ${v.Name}`, `/volumes/${encodeURIComponent(v.Name)}`)),
    ...removedImages.map((i) => removeResource(`Image ${i}`, `/images/${encodeURIComponent(i)}`)),
  ])
  // Networks are removed last, because `compose ls` finds a project by them if this is interrupted.
  await Promise.all(networks.map((n) => removeResource(`Network ${n.Name}`, `/networks/${n.Id}`)))
}

/**
 * Which of the volumes with the project's label `--volumes` removes. The label does not decide, because a volume keeps it
 * when the file renames it or marks it as external. Of named services, only volumes that no other service mounts count.
 */
function removedVolumes(
  project: Project | null,
  named: readonly string[],
  containers: readonly Container[],
): (volume: string) => boolean {
  if (!project)
    return (volume) => named.length === 0 || containers.some((c) => c.Mounts?.some((m) => m.Name === volume))
  const services = Object.entries({ ...project.services, ...project.disabled })
  return (volume) => {
    const keys = Object.keys(project.volumes).filter((key) => project.volumes[key]!.name === volume)
    if (keys.length === 0 || keys.some((key) => project.volumes[key]!.external)) return false
    const users = services.filter(([, s]) => s.volumes?.some((m) => m.type === 'volume' && keys.includes(m.source!)))
    return named.length === 0 || (users.length > 0 && users.every(([name]) => named.includes(name)))
  }
}

/** The images of the named services, or of all. */
function images(project: Project | null, which: string | undefined, named: readonly string[]): string[] {
  if (!project || !which) return []
  const p = withoutUnused(project)
  const own = inOrder(p).filter(
    (s) => (which === 'all' || !p.services[s]!.image) && (named.length === 0 || named.includes(s)),
  )
  return [...new Set(own.map((s) => imageOf(p, s)))]
}
