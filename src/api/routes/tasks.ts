import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { type LogLine, LogRequest, ObjectKind, type Task } from '#proto'
import { taskLogRedactor } from '../../manager/index.js'
import { filterTask, isTaskVisible } from '../access/index.js'
import { toListFilters } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { timeJson } from '../convert/proto.js'
import { taskJson } from '../convert/task.js'
import { jsonList } from '../json-list.js'
import { decorated, logQuery } from '../log-lines.js'
import { bool, Filters, type Query } from '../query.js'
import { clientGone, frame, startStream, streamType, writeChunk } from '../streams.js'

type P = { Params: { id: string } }

/** The calls about tasks. */
export function registerTasks(app: FastifyInstance, m: ApiModules): void {
  const control = () => m.cluster.control()
  const task = async (reference: string): Promise<Task> =>
    (await control().get({ kind: ObjectKind.KIND_TASK, reference })).object!.task!

  app.get('/tasks', async (request, reply) => {
    const filters = Filters.parse(request.query as Query, [
      '_up-to-date',
      'desired-state',
      'id',
      'label',
      'name',
      'node',
      'runtime',
      'service',
    ])
    // If there is no such service, the response is an error, and not an empty list.
    for (const reference of filters.values('service')) await control().get({ kind: ObjectKind.KIND_SERVICE, reference })
    const { objects } = await control().list({ kind: ObjectKind.KIND_TASK, filters: toListFilters(filters) })
    // As with dockerd, only the filter selects network attachments. The docker command fails on a task without a container.
    // It always sends a version, and requests without one keep what they have always got.
    const hasAttachments = filters.values('runtime').length > 0 || !request.hasVersionInPath
    const tasks = objects
      .map((o) => o.task!)
      // Clients look up the service of each task, and a one-off task has none.
      .filter((t) => !t.oneOff || filters.has('runtime'))
      .filter((t) => (hasAttachments || !t.spec?.attachment) && isTaskVisible(request, t))
    return jsonList(reply, m.clock, tasks, (t) => filterTask(request, t, taskJson(t)))
  })

  app.get<P>('/tasks/:id', async (request) => taskJson(await task(request.params.id)))

  app.get<P>('/tasks/:id/logs', async (request, reply) => {
    const t = await task(request.params.id)
    const redact = bool(request.query as Query, 'redact') ? taskLogRedactor(m.cluster.view(), t) : undefined
    return sendLogs(m, request, reply, { serviceIds: [], taskIds: [t.id] }, t.spec?.container?.tty ?? false, redact)
  })
}

/**
 * Sends the lines of many tasks in one stream. With details, each line names its node, service and task, which the
 * docker command needs.
 */
export async function sendLogs(
  m: ApiModules,
  request: FastifyRequest,
  reply: FastifyReply,
  selector: { serviceIds: string[]; taskIds: string[]; stack?: string },
  tty: boolean,
  redact: (line: LogLine) => LogLine = (line) => line,
): Promise<FastifyReply> {
  const q = request.query as Query
  const query = logQuery(q, m.clock.now())
  const since =
    query.sinceMs === null
      ? null
      : { seconds: Math.floor(query.sinceMs / 1000), nanos: Math.floor((query.sinceMs % 1000) * 1e6), clockOffsetMs: 0 }
  const gone = clientGone(request)
  const responses = m.cluster.control().logs(
    {
      stack: '',
      ...selector,
      options: LogRequest.create({
        follow: query.follow,
        stdout: query.stdout,
        stderr: query.stderr,
        tail: query.tail ?? -1,
        since,
        withDeletedTasks: bool(q, 'deleted'),
      }),
    },
    gone,
  )
  const out = startStream(request, reply, streamType(request.apiVersion, tty))
  const decorate = { timestamps: bool(q, 'timestamps'), details: bool(q, 'details') }
  const write = (stream: 'stdout' | 'stderr', line: Parameters<typeof decorated>[0]): Promise<boolean> => {
    const data = decorated(line, decorate)
    return writeChunk(out, tty ? data : frame({ stream, data }))
  }
  for await (const r of responses) {
    for (const line of r.lines) {
      const { data, attributes, timestamp } = redact(line)
      if (!(await write(line.stream === 2 ? 'stderr' : 'stdout', { time: timeJson(timestamp), data, attributes })))
        return reply
    }
    if (!r.warning) continue
    m.logger.warn('service logs are incomplete', { warning: r.warning, ...selector })
    // A reader has to know that some lines are missing. So the warning is a line of the node that they would come from.
    const data = Buffer.from(`WARNING: ${r.warning}\n`)
    const time = new Date(m.clock.now()).toISOString()
    if (!(await write('stderr', { time, data, attributes: r.attributes }))) return reply
  }
  out.end()
  return reply
}
