import type { ServiceDefinition } from './project.js'
import type { Scenario, Step } from './steps.js'

/** Removes steps, options, services and mounts for as long as the scenario still fails. */
export async function shrink(scenario: Scenario, fails: (scenario: Scenario) => Promise<boolean>): Promise<Scenario> {
  let best = scenario
  const attempt = async (change: Partial<Scenario>): Promise<void> => {
    const smaller = { ...best, ...change }
    if (JSON.stringify(smaller) !== JSON.stringify(best) && (await fails(smaller))) best = smaller
  }
  const removeSteps = async (firstSize: number): Promise<void> => {
    for (let size = firstSize; size > 0; size = Math.floor(size / 2))
      for (let end = best.steps.length - 1; end > 0; end -= size)
        await attempt({ steps: best.steps.filter((_, i) => i < end - size || i >= end) })
  }
  const changeAll = (change: (step: Step) => Step): Promise<void> => attempt({ steps: best.steps.map(change) })

  for (const stack of new Set(best.steps.flatMap((step) => ('compose' in step ? step.name : []))))
    await attempt({
      steps: best.steps.filter((step) => !new RegExp(`["/]${stack}(-\\d+)?"`).test(JSON.stringify(step))),
    })
  for (const key of ['meanwhile', 'whileIsolated', 'writes', 'as', 'on']) await changeAll((step) => without(step, key))
  await attempt({ hosts: 'm1' })
  await removeSteps(Math.ceil(best.steps.length / 4))
  const definitions = (): [string, ServiceDefinition][] =>
    best.steps.flatMap((s) => ('compose' in s ? Object.entries(s.services) : []))
  const changeService = (
    name: string,
    change: (service: ServiceDefinition) => ServiceDefinition | null,
  ): Promise<void> =>
    changeAll((step) => {
      if (!('compose' in step) || !step.services[name]) return step
      const service = change(step.services[name])
      return { ...step, services: service ? { ...step.services, [name]: service } : without(step.services, name) }
    })
  for (const name of new Set(definitions().map(([key]) => key))) {
    await changeService(name, () => null)
    const own = definitions().flatMap(([key, service]) => (key === name ? service : []))
    for (const key of new Set(own.flatMap(Object.keys))) await changeService(name, (service) => without(service, key))
    for (const mount of new Set(own.flatMap(({ mounts = [] }) => mounts)))
      await changeService(name, (s) => (s.mounts ? { ...s, mounts: s.mounts.filter((other) => other !== mount) } : s))
  }
  await removeSteps(1)
  return best
}

const without = <T extends object>(object: T, key: string): T =>
  Object.fromEntries(Object.entries(object).filter(([other]) => other !== key)) as T
