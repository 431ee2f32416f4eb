// `stack deploy` of a stack that `shoal deploy` has made (docs/reference/project-record.md, "Other commands").
import { basename } from 'node:path'
import type { ManifestJson, ProjectRecordJson } from '../../common/api/project.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { exposedStore, isLoopback, isRouted } from '../../common/rules/open-ports.js'
import type { ServiceStep } from '../../compose/stack/index.js'
import type { Json } from '../../compose/stack/types.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { isInteractive } from '../stdin.js'
import { confirm } from './confirm.js'
import type { PlannedStack, StackDeploy } from './deploy.js'
import { fetchPlan } from './deployment.js'
import { allLabels } from './domain-claims.js'
import { stackPath } from './history.js'

/** Returns the manifest of a stack that `shoal deploy` has made; null for any other stack. */
export async function fetchProjectManifest(api: Pick<Api, 'get'>, stack: string): Promise<ManifestJson | null> {
  // dockerd has no records. The deploy's other requests report any other error.
  const record = await api.get<ProjectRecordJson>(`${stackPath(stack)}/project`).catch(() => null)
  return record?.Manifest?.Services.length ? record.Manifest : null
}

/** Says what `stack deploy` takes from such a stack. */
export function projectWarning(stack: string, { Paths, Settings, ShoalFile }: ManifestJson): string {
  const paths = (kind: string): string[] => Paths.filter(({ Kind }) => Kind === kind).map(({ Path }) => Path)
  const lost = [
    paths('volume').length > 0 && `the mounts of the data in ${listOf(paths('volume'))}, which stays in its volumes`,
    paths('files').length > 0 && `the files of ${listOf(paths('files'))}`,
    paths('host').length > 0 && `the node of ${listOf(paths('host'))}`,
    (ShoalFile || Settings) && `the settings of ${ShoalFile || 'x-shoal'}`,
    "Compose's rules for restarts, names and networks",
  ].filter(Boolean)
  return `stack ${stack} was made by \`shoal deploy\`, and \`stack deploy\` reads its files differently. It would lose: ${lost.join('; ')}. To update the project, run \`shoal deploy\` in its directory`
}

/** Asks before the deploy takes a project's protection away. A dry run only warns. @throws Exit */
export async function confirmLostProtection(
  run: StackDeploy,
  { project, plan, request }: PlannedStack,
  { Settings, ShoalFile }: ManifestJson,
): Promise<void> {
  if (run.flags.yes || !request) return
  const { Removals = [] } = (await fetchPlan(run.api, project.name, request, run.warn)) ?? {}
  const lacksShoalFile = ShoalFile !== '' && !project.files.some((file) => basename(file) === basename(ShoalFile))
  const lost = [
    ...Removals.flatMap(({ Message, IsRequested }) => (IsRequested ? [] : Message)),
    ...(lacksShoalFile ? [`the settings of ${ShoalFile}`] : Settings ? ['the settings of x-shoal'] : []),
    ...plan.services.flatMap(openedPorts),
  ]
  if (lost.length === 0) return
  const text = [`project ${project.name} would lose:`, ...lost.map((line) => `  ${printable(line)}`)].join('\n')
  const remedy = 'To update the project, run `shoal deploy` in its directory. To make it a plain stack, add --yes'
  if (run.flags.dryRun) return run.warn(`${text}\n${remedy}`)
  if (!isInteractive()) throw new Exit(1, `${text}\n${remedy}`)
  if (!(await confirm(run, `${text}\nDeploy it as a plain stack?`))) throw new Exit(1, 'nothing was deployed')
}

/** Describes the ports that `shoal deploy` has restricted, and that the step opens to other machines. */
function openedPorts({ spec, old }: ServiceStep): string[] {
  const isOpen = ({ HostIP }: Json): boolean => !isLoopback(HostIP as string | undefined)
  const containerPort = ({ TargetPort, Protocol = 'tcp' }: Json) => ({
    target: Number(TargetPort),
    protocol: String(Protocol),
  })
  return (old ? (spec.EndpointSpec?.Ports ?? []) : []).filter(isOpen).flatMap((json) => {
    const port = containerPort(json)
    const before = (old!.Spec.EndpointSpec?.Ports ?? []).filter(
      (other) => containerPort(other).target === port.target && containerPort(other).protocol === port.protocol,
    )
    const wasRestricted =
      before.length > 0 ||
      exposedStore(spec.TaskTemplate.ContainerSpec.Image, port) ||
      isRouted(allLabels(old!.Spec), port)
    return wasRestricted && !before.some(isOpen)
      ? `the restriction of port ${json.PublishedPort || port.target} of ${spec.Name}, which other machines cannot reach today`
      : []
  })
}
