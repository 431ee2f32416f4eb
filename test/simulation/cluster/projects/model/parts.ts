// What `shoal deploy SERVICE...` and `--no-start` promise (docs/reference/projects.md, "Some services").
import type { Command } from '../terminal.js'
import type { Services, StackModel } from './stack.js'

/** The names of services, which the actions put before all flags. */
export function namedServices({ args }: Command): string[] {
  const firstFlag = args.findIndex((arg) => arg.startsWith('-'))
  return args[0] === 'deploy' ? args.slice(1, firstFlag < 0 ? undefined : firstFlag) : []
}

/** The services whose profile the command line does not activate. */
export const inactiveServices = ({ line, checkout }: Command): string[] =>
  Object.entries(checkout.project.services).flatMap(([name, { profile }]) =>
    profile && !line.includes(`--profile ${profile}`) ? name : [],
  )

/** The services that a deploy applies to: those that it names and their dependencies, or else all of the active profiles. */
export function selectedServices(command: Command): string[] {
  const { services } = command.checkout.project
  const named = namedServices(command)
  const all = new Set(
    named.length > 0 ? named : Object.keys(services).filter((name) => !inactiveServices(command).includes(name)),
  )
  for (const name of all) all.add(services[name]?.dependsOn ?? name)
  return [...all].filter((name) => name in services)
}

/** Restores the services that a deploy has not named to what they were `before`, whatever its result. */
export function keepOtherServices(stack: StackModel, command: Command, before: Services): void {
  if (namedServices(command).length === 0) return
  const selected = selectedServices(command)
  stack.services = new Map([
    ...[...before].filter(([name]) => !selected.includes(name)),
    ...[...stack.services].filter(([name]) => selected.includes(name)),
  ])
  stack.promisedSpecs = new Map([...stack.promisedSpecs].filter(([name]) => selected.includes(name)))
}

/** Notes which services a command has left stopped, or has started. `before` are the services before it. */
export function noteStarts(stack: StackModel, command: Command, before: Services): void {
  const { args, line, status, isDisturbed, stderr } = command
  const { unstarted } = stack
  const mayStart = (names: Iterable<string>): void => {
    for (const name of names) if (unstarted.has(name)) unstarted.set(name, false)
  }
  if (args[0] !== 'deploy') {
    if (line.startsWith('stack rm') && status === 0) unstarted.clear()
    else if (/^(service (re)?start|stack (rm|rollback)|compose)/.test(line)) mayStart(unstarted.keys())
    return
  }
  if (args.includes('--dry-run')) return
  const selected = selectedServices(command)
  if (args.includes('--no-start')) {
    for (const name of selected.filter((other) => stack.services.has(other))) {
      const earlier = before.get(name) ?? [null]
      if (earlier.includes(null)) unstarted.set(name, earlier.length === 1)
    }
  } else if (status === 0 && !isDisturbed && !args.includes('--detach'))
    for (const name of selected) unstarted.delete(name)
  // A rollback stops the servers again.
  else if (isDisturbed || !stderr.includes('the deploy failed and was rolled back')) mayStart(selected)
  else mayStart(selected.filter((name) => stack.current.some((r) => r.service === name && r.definition.kind)))
  if (args.includes('--prune')) mayStart([...unstarted.keys()].filter((name) => !selected.includes(name)))
}
