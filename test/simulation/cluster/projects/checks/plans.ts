// What the plan of a deploy or rollback has to say, and to refuse (docs/reference/project-record.md).
import { TaskState } from '#proto'
import { STACK_LABEL } from '../../../../../src/common/index.js'
import type { Simulation } from '../../simulation.js'
import { selectedServices } from '../model/parts.js'
import type { Release } from '../model/release.js'
import type { StackModel } from '../model/stack.js'
import { hasStandby, isAbsolute, mountsOf } from '../project.js'
import type { Command } from '../terminal.js'
import { Violation } from '../violation.js'

const hasGroupData = ({ service, definition, volumePaths }: Release): boolean =>
  volumePaths.length > 0 &&
  mountsOf(service, definition).some((m) => !m.isReadOnly && !isAbsolute(m.source) && m.source.startsWith('./'))

/** What the releases have that a line `Remove` has to name when it ends. Those of a service count while it has that mount. */
function removable(releases: readonly Release[], both: readonly string[]): string[] {
  return releases.flatMap((release) => {
    const { service, domain, protection } = release
    const isCompared = both.includes(service) && hasGroupData(release)
    const bound = both.includes(`${service} absolute`) ? mountsOf(service, release.definition) : []
    return [
      ...bound.map(({ source }) => release.settings.imported.includes(source) && `the import of ${source}`),
      domain && `the domain ${domain.split(':')[0]}`,
      isCompared && protection['shoal.backup'] && 'the backups',
      isCompared && hasStandby(protection) && 'the standby',
    ].flatMap((what) => what || [])
  })
}

/**
 * Checks the plan that a command has printed. `before` are the stack's releases before the command, or null if they
 * were not certain.
 */
export function checkPlan(stack: StackModel, before: readonly Release[] | null, command: Command): void {
  const { line, status, output, checkout, isDisturbed } = command
  if (!before || status !== 0 || isDisturbed || !/^(deploy|stack rollback)\b(?!.*--(dry-run|help))/.test(line)) return
  const fail = (check: string, text: string): Violation => new Violation(check, `shoal ${line} ${text}`, stack.name)
  const readsEnv = ({ service, version }: Release): boolean =>
    version !== '' && version !== 'patch' && checkout.project.services[service]?.env === true
  if (
    line.startsWith('deploy') &&
    !checkout.has('./.env') &&
    before.some((release) => readsEnv(release) && selectedServices(command).includes(release.service)) &&
    !line.includes('--allow-missing .env')
  )
    throw fail('absence', 'has succeeded without the .env of the last deploy')
  if (!stack.isCertain) return
  const hasAbsolute = ({ service, definition }: Release): boolean =>
    !definition.kind && mountsOf(service, definition).some(({ source }) => isAbsolute(source))
  const both = [
    ...stack.current.filter(hasGroupData).map(({ service }) => service),
    ...stack.current.filter(hasAbsolute).map(({ service }) => `${service} absolute`),
  ]
  const now = removable(stack.current, both)
  // A job counts if its release is known. After a rollback it may be one of several, or have stayed with the data.
  const known = before.filter((release) =>
    before.every((other) => other === release || other.service !== release.service),
  )
  const lost = removable(known, both).find((what) => !now.includes(what) && !output.includes(`Remove ${what}`))
  if (lost) throw fail('removal', `has removed ${lost} without a line for that`)
}

/** Counts the tasks that begin to run, by service and slot. Returns the check of a command, which ends the count. */
export function watchStarts(sim: Simulation, stack: StackModel): (command: Command | null) => void {
  const wasBroken = stack.mayBeBroken
  const started = new Map<string, Set<string>>()
  const running = new Set(sim.containers().map(({ task }) => task.id))
  const stop = sim.onCommit(({ events }) => {
    for (const event of events) {
      if (event.kind !== 'task' || event.object.status?.state !== TaskState.TASK_RUNNING) continue
      const { id, slot, serviceAnnotations, jobIteration, oneOff } = event.object
      const key = `${serviceAnnotations?.name}.${slot}`
      if (serviceAnnotations?.labels[STACK_LABEL] !== stack.name) continue
      if (!running.has(id) && !jobIteration && !oneOff) started.set(key, (started.get(key) ?? new Set()).add(id))
    }
  })
  return (command) => {
    stop()
    if (command?.status !== 0 || command.isDisturbed || !/^Convert /m.test(command.stdout)) return
    // A takeover converts afterwards, and new files in a shared volume stop all its tasks together.
    if (/^(Takeover|Data .*(copy|changed))/m.test(command.stdout) || wasBroken || stack.mayBeBroken) return
    const [twice] = [...started].find(([, ids]) => ids.size > 1) ?? []
    if (twice) throw new Violation('one-stop', `shoal ${command.line} has started ${twice} twice`, stack.name)
  }
}
