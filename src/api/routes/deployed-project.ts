// Tells whether a Compose project is deployed as a stack, and refuses a second copy of it (docs/reference/project-commands.md).
import type { FastifyInstance } from 'fastify'
import {
  COMPOSE_LABELS,
  COMPOSE_PROJECT_LABEL,
  type DeployedJson,
  secondCopyText,
} from '../../common/api/compose-host.js'
import { conflict } from '../../common/index.js'
import type { Labels } from '../../common/rules/labels.js'
import { isProjectService } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { isTaskContainer } from '../task-containers.js'

/** How long a node waits for the managers' answer, in ms. Compose has to work without them. */
const ANSWER_TIMEOUT_MS = 3000
/** The label that Compose gives each kind of object. The project's label is not enough: containers inherit it from images. */
const KIND_LABELS = {
  container: 'com.docker.compose.config-hash',
  network: 'com.docker.compose.network',
  volume: 'com.docker.compose.volume',
} as const

export function registerDeployedProject(app: FastifyInstance, m: ApiModules): void {
  app.get<{ Params: { name: string } }>(
    '/shoal/stacks/:name/deployed',
    async ({ params }): Promise<DeployedJson> => ({
      IsDeployed: await isDeployed(m, params.name),
      IsManager: m.cluster.state().controlAvailable,
      HasContainers: containerLabels(m, params.name).length > 0,
    }),
  )
}

/**
 * Refuses an object of Compose for a project that is deployed. Containers that this node has beside the stack can be recreated,
 * and can get networks, volumes and one-off containers. @throws conflict
 */
export async function refuseSecondCopy(
  m: ApiModules,
  kind: keyof typeof KIND_LABELS,
  labels: Labels | null | undefined,
): Promise<void> {
  const project = labels?.[COMPOSE_PROJECT_LABEL]
  if (!project || !(KIND_LABELS[kind] in labels)) return
  const existing = containerLabels(m, project).filter((other) => !isOneOff(other))
  const isOfService = kind === 'container' && !isOneOff(labels)
  if (existing.some((other) => !isOfService || other[COMPOSE_LABELS.service] === labels[COMPOSE_LABELS.service])) return
  if (await isDeployed(m, project)) throw conflict('projectDeployed', secondCopyText(project))
}

const isOneOff = (labels: Labels): boolean => labels[COMPOSE_LABELS.isOneOff] === 'True'

/** The labels of each container that Compose has created for the project on this node. */
const containerLabels = ({ engine }: ApiModules, project: string): Labels[] =>
  engine.containers
    .list()
    .filter((container) => !isTaskContainer(container))
    .map(({ config }): Labels => config.Labels ?? {})
    .filter((labels) => labels[COMPOSE_PROJECT_LABEL] === project && KIND_LABELS.container in labels)

/**
 * Whether the project is deployed as a stack. Without an answer of the leader, a manager goes by its own replica, and a
 * worker knows of no project.
 */
async function isDeployed({ cluster, clock, logger }: ApiModules, project: string): Promise<boolean> {
  const { controlAvailable: isManager, isDisconnected } = cluster.state()
  const isInReplica = (): boolean =>
    cluster
      .view()
      .list('service')
      .some((service) => isProjectService(service, project))
  // A manager asks only to confirm, since its replica may lag behind a `stack rm`.
  const managers = (isManager ? isInReplica() : !isDisconnected) && cluster.attachments()
  if (!managers) return false
  return new Promise((resolve) => {
    const timer = clock.after(ANSWER_TIMEOUT_MS, () => resolve(isManager))
    void managers.client
      .isProjectDeployed(project)
      .then(resolve, (error: unknown) => {
        logger.debug('failed to ask whether a project is deployed', { project, error: String(error) })
        resolve(isManager)
      })
      .finally(() => timer.cancel())
  })
}
