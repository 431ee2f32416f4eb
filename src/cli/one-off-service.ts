// The one-off service by which `compose run` runs a service that is not deployed, such as a tool in a profile. The managers check
// it as they check a deploy, and remove it if this command does not (docs/internals/compose.md, "Deployed projects").

import { randomBytes } from 'node:crypto'
import { resolve } from 'node:path'
import { COMPOSE_LABELS } from '../common/api/compose-host.js'
import type { MountJson } from '../common/api/service-spec.js'
import { effectiveProfiles } from '../common/rules/active-services.js'
import type { Labels } from '../common/rules/labels.js'
import { isSystemPath, isWithin, overlap } from '../common/rules/mount-paths.js'
import { isProjectFiles } from '../common/rules/project-files.js'
import { HOST_PATH_LABEL } from '../common/rules/project-labels.js'
import { SECRET_ENV_LABEL } from '../common/rules/secret-env.js'
import { SOURCE_LABEL } from '../common/rules/source-label.js'
import { isSharedLabel } from '../common/rules/volume-group.js'
import { networkBody } from '../compose/executor/engine.js'
import { imageOf, type Project, type Service, selectServices, withoutUnused } from '../compose/index.js'
import { type Existing, isOneOffService, planStack, type ServiceSpec, STACK } from '../compose/stack/index.js'
import { mapServices, serviceKey, swarmServiceName, withLiteralText } from '../compose/translate/index.js'
import { parseVolumesFrom } from '../compose/translate/volumes-from.js'
import { Exit } from './command.js'
import type { Context } from './compose/context.js'
import type { Progress } from './compose/progress.js'
import type { ProjectStack } from './compose/project-stack.js'
import type { RunRequest } from './compose/stack-run.js'
import { checkoutOf } from './deploy/checkout.js'
import type { DeployContext } from './deploy/contract.js'
import { checkLocalWriters, confirmCopies, sendSources } from './deploy/data.js'
import { isProjectData } from './deploy/data-group.js'
import { type Definition, fetchStoredState, loadDefinition } from './deploy/definition.js'
import { nameProjectImages } from './deploy/images.js'
import { abortOnInterrupt } from './deploy/interrupt.js'
import { isLocalSource } from './deploy/local-paths.js'
import { fetchProjectRecord, manifestOf } from './deploy/manifest.js'
import { type ScannedMounts, scanMounts, withPlan } from './deploy/mounts.js'
import { importedPaths } from './deploy/path-settings.js'
import { sendProjectFiles } from './deploy/project-files.js'
import { buildAndTranslate } from './deploy/translate.js'
import { checkUnsentFiles } from './deploy/unsent-files.js'
import { confirm } from './stack/confirm.js'
import { checkStack, createDeploy, once, planChanges, type StackDeploy } from './stack/deploy.js'
import { fetchPlan } from './stack/deployment.js'
import { stackNetwork } from './stack/permissions.js'
import { createFile, finder } from './stack/secrets-configs.js'
import { dataMountsOfSpec, mountsOfSpec } from './stack/spec-mounts.js'
import { isInteractive } from './stdin.js'

/** The labels of Shoal that apply to a one-off container. The others are about requests, schedules and backups of a service. */
const KEPT_LABELS = [SECRET_ENV_LABEL, 'shoal.placement', 'shoal.placement.with', 'shoal.placement.avoid']

/** Creates the service for the time of `use`, which gets its ID. */
export async function withOneOffService(
  { api }: ProjectStack,
  spec: ServiceSpec,
  use: (id: string) => Promise<void>,
): Promise<void> {
  const { ID } = await api.post<{ ID: string }>('/services/create', { body: spec })
  try {
    await use(ID)
  } finally {
    // Otherwise the leader removes it.
    await api.delete(`/services/${ID}`).catch(() => {})
  }
}

/**
 * Builds the image, and creates the volumes, files, networks and secrets that only this service has. Whatever the stack has
 * stays as it was deployed. Returns the specification.
 */
export async function prepareOneOffService(
  stack: ProjectStack,
  request: RunRequest,
  progress: Progress,
): Promise<ServiceSpec> {
  const { api } = stack
  const context = withProfilesOf(stack, request.service)
  const stored = await fetchStoredState(context, (name) => fetchProjectRecord(api, name))
  const definition = await loadDefinition(context, stored)
  checkImports(stack, definition.project, request.service)
  const run = await createDeploy(
    context,
    { resolveImage: 'always', ...(request.flags.build && { build: true }) },
    progress,
  )
  const interrupt = new AbortController()
  const deploy: DeployContext = { context, api, progress, flags: {}, signal: interrupt.signal }
  const translated = await translate(stack, run, await nameProjectImages(run, definition), request)
  const deployed = mountsOfStack(stack)
  const scanned = await scanMounts(deploy, translated, run.images, (source) => deployed.has(source))
  checkNewVolumes(stack, definition.project, scanned)

  const body = {
    Services: [],
    Manifest: manifestOf(definition, translated, []),
    Checkout: await checkoutOf(deploy, definition, scanned),
  }
  const plan = (await fetchPlan(api, stack.name, body, run.warn))!
  checkUnsentFiles(scanned, plan)
  for (const { Code, Message } of plan.Warnings) if (Code.startsWith('path_')) run.warn(Message)
  checkLocalWriters(translated, scanned.sources, plan)
  const project = (mounts: ScannedMounts): Project => withDeployedMounts(withPlan(mounts, plan), deployed)
  // The plan checks the user's rights before any files are sent.
  const planned = await planChanges(run, await checkStack(run, withLiteralText(project(scanned))))

  const files = await abortOnInterrupt(interrupt, async () => {
    const spec = withInheritedMounts(planned.plan.services[0]!.spec, stack, definition.project, request.service)
    // The data of a sealed copy can be copied again.
    const needsConfirmation = !request.flags.yes && !definition.copy && reachesData(spec, planned.existing)
    if (needsConfirmation) await confirmDataAccess(deploy, stack, request)
    await confirmCopies(deploy, plan)
    await sendSources(deploy, project(scanned), scanned.sources, { ...plan, Takeover: null })
    return sendProjectFiles(deploy, stack.name, scanned.files, plan)
  })
  for (const key of planned.plan.networks)
    await api.post('/networks/create', { body: networkBody(stackNetwork(planned.project, key)) })
  for (const step of planned.files) if (step.id === null) await createFile(api, step)
  const sent = withLiteralText(project({ ...scanned, files }))
  const { spec } = planStack(sent, planned.existing, finder(planned.files), run.images.pin).services[0]!
  return oneOffSpec(withInheritedMounts(spec, stack, definition.project, request.service), sent, request.service)
}

/** Whether a service mounts data of the stack, or shares a network with a stack that has data. */
function reachesData(spec: ServiceSpec, { services, networks }: Existing): boolean {
  const deployed = services.map(({ Spec }) => Spec).filter((other) => !isOneOffService(other))
  const data = deployed.flatMap(dataMountsOfSpec)
  const networksOf = ({ TaskTemplate }: ServiceSpec): string[] =>
    (TaskTemplate.Networks ?? []).map(({ Target }) => networks.find(({ Id }) => Id === Target)?.Name ?? Target)
  // The host's network reaches the published ports.
  const shared = ['host', ...deployed.flatMap(networksOf)].filter((name) => name !== 'none')
  const own = networksOf(spec)
  const mounts = [...mountsOfSpec(spec, 'volume'), ...mountsOfSpec(spec, 'bind')]
  return (
    mounts.some(({ Source }) => Source && data.some((other) => overlap(Source, other.Source!))) ||
    (data.length > 0 && (own.length === 0 || own.some((name) => shared.includes(name))))
  )
}

/** Asks before a service that is not deployed gets the stack's data. @throws Exit unless the answer is yes */
async function confirmDataAccess(
  deploy: DeployContext,
  { name }: ProjectStack,
  { service }: RunRequest,
): Promise<void> {
  const question = `Service ${service} is not deployed. Run it on the data of the deployed stack ${name}?`
  if (isInteractive() && (await confirm(deploy, question))) return
  throw new Exit(
    1,
    `service ${service} is not deployed, and would run on the data of the deployed stack ${name}: add --yes to allow that, or choose another project name with -p`,
  )
}

/** The command's context with the service's profiles. A build prints on standard error, since the output may be a dump. */
function withProfilesOf({ context }: ProjectStack, name: string): Context {
  const { profiles, services, disabled } = context.fullProject()
  const profile = [...effectiveProfiles(profiles), ...((services[name] ?? disabled[name])!.profiles ?? [])]
  const cli = { api: () => context.api(), out: context.cli.err, err: context.cli.err }
  const own = context.withProfiles(cli, profile)
  own.warn = once(context.warn)
  return own
}

/** Translates the project, and returns it with only this service. */
async function translate(
  stack: ProjectStack,
  run: StackDeploy,
  { project: declared, record }: Definition,
  { service: name, flags }: RunRequest,
): Promise<Project> {
  const image = imageOf(declared, name)
  // A tool with the image of a deployed service gets the version that this one runs.
  const sibling = stack.services.find(({ json }) => json.Spec.Labels?.[STACK.image] === image)
  const deployedImage = !flags.build && flags.pull !== 'always' && sibling?.json.Spec.TaskTemplate.ContainerSpec?.Image
  const { ports, pre_start, post_start, pre_stop, hostname, container_name, ...own } = declared.services[name]!
  const service: Service = {
    ...own,
    ...(flags.pull !== 'policy' && { pull_policy: flags.pull }),
    ...(deployedImage && { image: deployedImage, build: undefined, pull_policy: undefined }),
    labels: keptLabels(own.labels),
    // Several containers can run at once, so each has its own anonymous volumes.
    scale: 2,
    deploy: {
      placement: own.deploy?.placement,
      resources: own.deploy?.resources,
      labels: keptLabels(own.deploy?.labels),
    },
    volumes_from: own.volumes_from?.filter((entry) => !stack.find(parseVolumesFrom(declared, entry).service ?? '')),
  }
  const selected = withoutUnused(
    selectServices({ ...declared, services: { ...declared.services, [name]: service } }, [name]),
  )
  const only = (all: Project): Project => selectServices(all, [serviceKey(declared, name)], false)
  const { project } = await buildAndTranslate(run, withDeployedFiles(selected, stack), record, only)
  return mapServices(withoutUnused(only(project)), (s) => ({
    ...s,
    depends_on: undefined,
    networks: s.networks && Object.fromEntries(Object.keys(s.networks).map((key) => [key, null])),
  }))
}

const keptLabels = (labels: Labels = {}): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => !key.startsWith('shoal.') || KEPT_LABELS.includes(key)))

/** Declares the secrets and configs that the stack's services mount as external, so that the local files are not read. */
function withDeployedFiles(project: Project, { services }: ProjectStack): Project {
  const containers = services.map(({ json }) => json.Spec.TaskTemplate.ContainerSpec)
  const external = (files: Project['secrets'], mounted: readonly (string | undefined)[]): Project['secrets'] =>
    Object.fromEntries(
      Object.entries(files).map(([key, file]) => {
        const name = mounted.find((other) => other?.replace(/(@|\.v)\d+$/, '') === file.name)
        const isForBuild = Object.values(project.services).some((s) => s.build?.secrets?.some((f) => f.source === key))
        return [key, name && !isForBuild ? { name, external: true } : file]
      }),
    )
  const secrets = containers.flatMap((container) => container?.Secrets?.map(({ SecretName }) => SecretName) ?? [])
  const configs = containers.flatMap((container) => container?.Configs?.map(({ ConfigName }) => ConfigName) ?? [])
  return { ...project, secrets: external(project.secrets, secrets), configs: external(project.configs, configs) }
}

/** A mount of each volume of the stack by its name, and of each of its project files by the repository. */
function mountsOfStack({ services }: ProjectStack): Map<string, MountJson> {
  // A job that has run once may have older files, so the other services come last and win.
  const specs = services
    .map(({ json }) => json.Spec)
    .sort((a, b) => Number(!a.Mode.ReplicatedJob) - Number(!b.Mode.ReplicatedJob))
  const mounts = specs.flatMap(({ TaskTemplate }) => TaskTemplate.ContainerSpec?.Mounts ?? [])
  return new Map(
    mounts
      .filter(({ Type, Source }) => Source && (Type === 'volume' || (Type === 'image' && isProjectFiles(Source))))
      .map((mount) => [
        mount.Type === 'image' ? mount.Source!.replace(/(:[^/:@]+)?(@.*)?$/, '') : mount.Source!,
        mount,
      ]),
  )
}

/** Refuses a writable path that a deployed service has as read-only files, since that would not see the writes. @throws Exit */
function checkNewVolumes(stack: ProjectStack, declared: Project, { sources }: ScannedMounts): void {
  for (const { source } of sources)
    for (const { name } of stack.services) {
      const isShared = declared.services[name]?.volumes?.some(
        (m) => m.type === 'bind' && isLocalSource(declared, m.source!) && overlap(source.path, resolve(m.source!)),
      )
      if (isShared)
        throw new Exit(
          1,
          `${source.displayPath} is no volume of the deployed service ${name}, which would not see what this container writes: mount that path writable in ${name} and run "shoal deploy", or add :ro for this service`,
        )
    }
}

/** Refuses an absolute path that only one of the files and the stack imports, since its data would differ. @throws Exit */
function checkImports(stack: ProjectStack, declared: Project, name: string): void {
  const deployed = stack.services
    .filter(({ json }) => !json.Spec.Mode.ReplicatedJob)
    .flatMap(({ json }) => json.Spec.TaskTemplate.ContainerSpec?.Mounts ?? [])
  for (const { type, source = '' } of declared.services[name]!.volumes ?? []) {
    if (type !== 'bind' || isSystemPath(source)) continue
    const isImported = importedPaths(declared).some((root) => isWithin(source, root))
    const others = deployed.map(({ Type, Source, VolumeOptions }) =>
      isImported ? Type === 'bind' && Source : VolumeOptions?.Labels?.[HOST_PATH_LABEL]?.replace(/\/$/, ''),
    )
    if (others.some((other) => other && isWithin(source, other)))
      throw new Exit(
        1,
        `the deployed services have ${source} as ${isImported ? "the host's path" : 'a volume'}, unlike compose.shoal.yaml, so this container would see other data: run "shoal deploy" first`,
      )
  }
}

/** Gives volumes the labels, and project files the versions, that they have in the stack. */
function withDeployedMounts(project: Project, deployed: ReadonlyMap<string, MountJson>): Project {
  const group = [...deployed.values()].map(labelsOf).find((labels) => isProjectData({ labels }))
  const volumes = Object.entries(project.volumes).map(([key, volume]) => {
    const mount = deployed.get(volume.name!)
    if (mount && !volume.external) return [key, { ...volume, labels: labelsOf(mount) }]
    if (!group || !isProjectData(volume)) return [key, volume]
    const own = Object.entries(volume.labels ?? {}).filter(([label]) => !isSharedLabel(label))
    const shared = Object.entries(group).filter(([label]) => isSharedLabel(label))
    return [key, { ...volume, labels: Object.fromEntries([...own, ...shared]) }]
  })
  return mapServices({ ...project, volumes: Object.fromEntries(volumes) }, (service) => ({
    ...service,
    volumes: service.volumes?.map((mount) => {
      const files = mount.type === 'image' ? deployed.get(mount.source!) : undefined
      if (!files) return mount
      return { ...mount, source: files.Source!, image: { subpath: files.ImageOptions?.Subpath ?? '' } }
    }),
  }))
}

/** The labels of a mount's volume, without its version: a service that names one can change the volume's files. */
function labelsOf({ VolumeOptions }: MountJson): Labels {
  const { [SOURCE_LABEL]: _, ...labels } = VolumeOptions?.Labels ?? {}
  return labels
}

/** Adds the mounts of the deployed services that `volumes_from` names, and their constraints if they have a node's paths. */
function withInheritedMounts(spec: ServiceSpec, stack: ProjectStack, declared: Project, name: string): ServiceSpec {
  const { ContainerSpec, Placement } = spec.TaskTemplate
  const mounts = new Map(((ContainerSpec.Mounts ?? []) as MountJson[]).map((mount) => [mount.Target, mount]))
  const own = new Set(declared.services[name]!.volumes?.map(({ target }) => target))
  const Constraints = [...((Placement?.Constraints ?? []) as string[])]
  for (const entry of declared.services[name]!.volumes_from ?? []) {
    const { service = '', isReadOnly } = parseVolumesFrom(declared, entry)
    const template = stack.find(service)?.json.Spec.TaskTemplate
    for (const mount of template?.ContainerSpec?.Mounts ?? []) {
      if (mount.Type === 'tmpfs' || own.has(mount.Target)) continue
      const VolumeOptions = mount.VolumeOptions && { ...mount.VolumeOptions, Labels: labelsOf(mount) }
      mounts.set(mount.Target, {
        ...mount,
        ...(VolumeOptions && { VolumeOptions }),
        ...(isReadOnly && { ReadOnly: true }),
      })
      if (mount.Type === 'bind') Constraints.push(...(template!.Placement?.Constraints ?? []))
    }
  }
  return {
    ...spec,
    TaskTemplate: {
      ...spec.TaskTemplate,
      ContainerSpec: { ...ContainerSpec, Mounts: [...mounts.values()] },
      Placement: { ...Placement, Constraints: [...new Set(Constraints)] },
    },
  }
}

/** The specification without replicas and DNS names, under a name of its own. */
const oneOffSpec = ({ Labels, TaskTemplate }: ServiceSpec, project: Project, name: string): ServiceSpec => ({
  Name: swarmServiceName(project, `${name}-run-${randomBytes(4).toString('hex')}`),
  Labels: { ...keptLabels(Labels), [COMPOSE_LABELS.isOneOff]: 'True' },
  Mode: { Replicated: { Replicas: 0 } },
  TaskTemplate: { ...TaskTemplate, Networks: TaskTemplate.Networks?.map(({ Target }) => ({ Target })) ?? [] },
})
