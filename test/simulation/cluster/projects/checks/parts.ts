// What a deploy of some services, and one with `--no-start`, must leave alone (docs/reference/projects.md, "Some services").
import type { Simulation } from '../../simulation.js'
import { taskContainers } from '../containers.js'
import { namedServices, selectedServices } from '../model/parts.js'
import type { StackModel } from '../model/stack.js'
import type { Command } from '../terminal.js'
import { Violation } from '../violation.js'
import type { Snapshot } from './commands.js'

/** The violations of the services that run although `--no-start` has created them, or a user has stopped them. */
export function* startedServices(sim: Simulation, stack: StackModel): Iterable<Violation> {
  for (const [service, isCertain] of stack.unstarted)
    if (isCertain && taskContainers(sim, `${stack.name}_${service}`).length > 0)
      yield new Violation('no-start', `${stack.name}_${service} runs, and nothing has started it`, stack.name)
  for (const service of stack.stillStopped)
    if (taskContainers(sim, `${stack.name}_${service}`).length > 0)
      yield new Violation('stopped', `${stack.name}_${service} was stopped, and runs again unasked`, stack.name)
}

/** Checks that a deploy of some services, or with --no-start, stops no task of another server, even if it fails. */
export function checkUntouched(stack: StackModel, command: Command, before: Snapshot, after: Snapshot): void {
  const { args, line, isDisturbed } = command
  const isNoStart = args[0] === 'deploy' && args.includes('--no-start')
  if (isDisturbed || (!isNoStart && namedServices(command).length === 0)) return
  const selected = isNoStart ? [] : selectedServices(command)
  const untouched = stack.current.filter(({ service, definition }) => !definition.kind && !selected.includes(service))
  const stopped = before.tasks.split(' ').filter((task) => !after.tasks.includes(task))
  const found = untouched.find(({ service }) => stopped.some((task) => task.startsWith(`${stack.name}_${service}.`)))
  if (found) throw new Violation('untouched', `shoal ${line} has stopped a task of ${found.service}`, stack.name)
}
