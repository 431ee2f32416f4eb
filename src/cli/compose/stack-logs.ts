// `compose logs` for a deployed project, by the route of `service logs`.
import { once } from 'node:events'
import type { TaskJson } from '../../common/api/task.js'
import { TASK_NAME_ATTRIBUTE } from '../../common/api/timeline.js'
import { logLines } from '../../common/log-lines.js'
import { timestamp } from '../container/session.js'
import { splitLogLine } from '../task-log.js'
import type { LogPrinter } from './log-lines.js'
import type { LogFlags } from './logs.js'
import type { ProjectStack, StackService } from './project-stack.js'
import { replicaNumbers } from './task-containers.js'

/** Prints the lines of the services' tasks, each with a prefix such as "web-1". */
export async function printServiceLogs(
  stack: ProjectStack,
  names: readonly string[],
  f: LogFlags,
  printer: LogPrinter,
): Promise<void> {
  if (f.follow && f.until) throw stack.flagRefusal('--until with --follow', 'leave out one of them')
  const { api } = stack
  const services = stack.select(names)
  const untilMs = Number(timestamp(f.until) ?? Number.POSITIVE_INFINITY) * 1000
  const query = { stdout: true, stderr: true, details: true, timestamps: true, deleted: true, tail: f.tail }
  const tasks = await api.get<TaskJson[]>('/tasks', { filters: { service: services.map(({ json }) => json.ID) } })
  printer.expect(services.map(({ name }) => `${name}-1`))

  const print = async (service: StackService): Promise<void> => {
    const { ID, Spec } = service.json
    const numberOf = replicaNumbers(service, tasks)
    const numbers = new Map(tasks.filter(({ ServiceID }) => ServiceID === ID).map((task) => [task.ID, numberOf(task)]))
    const stream = await api.stream('GET', `/services/${ID}/logs`, {
      query: { ...query, follow: f.follow, since: timestamp(f.since) },
    })
    for await (const { isStderr, line } of logLines(stream, Spec.TaskTemplate.ContainerSpec?.TTY === true)) {
      const { time, attributes, text } = splitLogLine(line)
      const id = attributes.get('com.docker.swarm.task.id') ?? ''
      if (id && !numbers.has(id)) {
        // A task that has been deleted has its name in the line.
        const task = await api.get<TaskJson>(`/tasks/${id}`).catch(() => null)
        numbers.set(
          id,
          task ? numberOf(task) : Number(/\.(\d+)$/.exec(attributes.get(TASK_NAME_ATTRIBUTE) ?? '')?.[1] ?? 1),
        )
      }
      // A line without a task is a warning that lines are missing.
      const number = numbers.get(id)
      if (number && ((f.index && number !== f.index) || Date.parse(time) > untilMs)) continue
      const out = isStderr ? process.stderr : process.stdout
      const shown = `${f.timestamps ? `${time} ` : ''}${text.replace(/\r$/, '')}`
      if (!out.write(printer.line(number ? `${service.name}-${number}` : service.name, shown))) await once(out, 'drain')
    }
  }
  if (f.follow) await Promise.all(services.map(print))
  else for (const service of services) await print(service)
}
