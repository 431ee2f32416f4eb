import type { Annotations, ContainerSpec, Driver, Mount } from '#proto'
import { Node, NodeDescription, Task } from '#proto'
import { invalid } from '../errors.js'
import { checkTemplate, expandTemplate, type TemplateValue } from './swarm-template.js'

/** A task's name, `<service>.<slot or node id>.<task id>`. It is the container's name and {{.Task.Name}}. */
export function taskName(task: Task): string {
  const service = task.serviceAnnotations?.name ?? ''
  return `${service}.${task.slot || task.nodeId}.${task.id}`
}

/** The values that templates can use: the fields that docker documents. The slot of a global task is its node's id. */
export function templateValues(task: Task, node: Pick<Node, 'id' | 'description'>): TemplateValue {
  const platform = node.description?.platform
  return {
    Service: {
      ID: task.oneOff?.serviceId ?? task.serviceId,
      Name: task.serviceAnnotations?.name ?? '',
      Labels: task.serviceAnnotations?.labels ?? {},
    },
    Node: {
      ID: node.id,
      Hostname: node.description?.hostname ?? '',
      Platform: { OS: platform?.os ?? '', Architecture: platform?.architecture ?? '' },
    },
    Task: { ID: task.id, Name: taskName(task), Slot: task.slot > 0 ? String(task.slot) : task.nodeId },
  }
}

/**
 * Expands the templates in a container's spec for this task and node: in environment, host name, sources and targets of
 * mounts, and labels and driver options of volumes.
 *
 * @throws invalid `badTemplate` if the task can never run
 */
export function expandContainerSpec(task: Task, node: Pick<Node, 'id' | 'description'>): ContainerSpec {
  const spec = task.spec?.container
  if (!spec) throw invalid('noContainer', `task ${task.id} has no container`)
  const values = templateValues(task, node)
  return withTexts(spec, (text) => expandTemplate(text, values))
}

/** The host name that the task's spec sets, expanded for the node. Empty if it sets none, or the template fails. */
export function taskHostname(task: Task, node: Pick<Node, 'id' | 'description'>): string {
  const hostname = task.spec?.container?.hostname ?? ''
  if (!hostname.includes('{{')) return hostname
  try {
    return expandTemplate(hostname, templateValues(task, node))
  } catch {
    // The node rejects the task with this error, so no container has the name.
    return ''
  }
}

/** Stands for the node, which is not known when a service is created. */
const ANY_NODE = Node.create({
  id: 'node',
  description: NodeDescription.create({ hostname: 'node', platform: { os: 'linux', architecture: 'amd64' } }),
})

/**
 * Checks the templates of a service. @throws invalid `badTemplate` for one that fails on every node, such as one with
 * an unknown field
 */
export function checkContainerTemplates(spec: ContainerSpec, service: Annotations | null): void {
  const task = Task.create({ id: 'task', serviceId: 'service', slot: 1, serviceAnnotations: service })
  const values = templateValues(task, ANY_NODE)
  withTexts(spec, (text) => {
    checkTemplate(text, values)
    return text
  })
}

/** The spec with `expand` applied to every text that may be a template. */
function withTexts(spec: ContainerSpec, expand: (text: string) => string): ContainerSpec {
  const record = (r: Record<string, string>): Record<string, string> =>
    Object.fromEntries(Object.entries(r).map(([k, v]) => [k, expand(v)]))
  const driver = (d: Driver | null): Driver | null => d && { ...d, options: record(d.options) }
  const mount = (m: Mount): Mount => ({
    ...m,
    source: expand(m.source),
    target: expand(m.target),
    volumeLabels: record(m.volumeLabels),
    volumeDriver: driver(m.volumeDriver),
  })
  return { ...spec, hostname: expand(spec.hostname), env: spec.env.map(expand), mounts: spec.mounts.map(mount) }
}
