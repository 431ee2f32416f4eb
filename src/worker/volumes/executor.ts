import { type Task, TaskState } from '#proto'
import type { Executor, TaskController } from '../contract.js'
import type { VolumeAgent } from './volume-agent.js'

/** An executor that also describes the node's volumes, and starts tasks only as their volumes allow. */
export function withVolumes(executor: Executor, volumes: VolumeAgent): Executor {
  return {
    ...executor,
    volumes,
    describe: async () => ({ ...(await executor.describe()), ...volumes.report() }),
    controller(task, dependencies) {
      const controller = executor.controller(task, dependencies)
      return task.volumes.length === 0 ? controller : gated(controller, task, volumes)
    },
  }
}

/** The result type has the compiler check that optional methods are forwarded too. */
function gated(controller: TaskController, task: Task, volumes: VolumeAgent): Required<TaskController> {
  const { gate } = volumes
  // A task that an earlier daemon had started only has its container looked up.
  const wasStarted = (task.status?.state ?? TaskState.TASK_NEW) >= TaskState.TASK_STARTING
  return {
    async prepare(signal) {
      if (!wasStarted) await gate.waitForCopies(task, signal)
      await controller.prepare(signal)
    },
    async start(signal, runs, onReadiness) {
      const release = await gate.admit(task, signal)
      try {
        await volumes.points.beforeStart(task)
        await volumes.installSources(task, signal)
        return await controller.start(signal, runs, onReadiness)
      } finally {
        release()
      }
    },
    wait: (signal, onReadiness) => controller.wait(signal, onReadiness),
    listeningPorts: async () => (await controller.listeningPorts?.()) ?? null,
    observe: async () => (await controller.observe?.()) ?? { ports: null, hasHealthCheck: false },
    storeSettings: async () => (await controller.storeSettings?.()) ?? null,
    request: async (request, signal) => (await controller.request?.(request, signal)) ?? null,
    drain: async (signal) => controller.drain?.(signal),
    shutdown: () => controller.shutdown(),
    remove: () => controller.remove(),
    update: (next) => controller.update(next),
    status: () => controller.status(),
    logs: (request, signal) => controller.logs(request, signal),
  }
}
