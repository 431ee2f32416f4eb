import { type KeptLog, type LogRequest, ServiceLogsResponse } from '#proto'
import { NODE_NAME_ATTRIBUTE, TASK_NAME_ATTRIBUTE } from '../../common/api/timeline.js'
import { compareTimes } from './time-order.js'

/** The kept lines that a request asks for, as the task's node would have sent them. */
export function keptLines(
  { taskId, serviceId, taskName, node, lines }: KeptLog,
  request: LogRequest,
): ServiceLogsResponse {
  const attributes = {
    'com.docker.swarm.node.id': node!.id,
    'com.docker.swarm.service.id': serviceId,
    'com.docker.swarm.task.id': taskId,
    ...(request.withDeletedTasks && { [TASK_NAME_ATTRIBUTE]: taskName, [NODE_NAME_ATTRIBUTE]: node!.name }),
  }
  return ServiceLogsResponse.create({
    lines: lines
      .slice(request.tail < 0 ? 0 : Math.max(0, lines.length - request.tail))
      .filter(
        ({ stream, timestamp }) =>
          (stream === 2 ? request.stderr : request.stdout) && compareTimes(timestamp, request.since) >= 0,
      )
      .map((line) => ({ ...line, taskId, attributes })),
  })
}
