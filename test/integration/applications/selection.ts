// Chooses the applications, steps and hosts of a run. Pure.

/** The steps in their order, each with the one that has to run before it. */
const PREREQUISITES = {
  compose: null,
  first: null,
  protect: 'first',
  standby: 'protect',
  setting: 'protect',
  update: 'protect',
  rollback: 'update',
  'bad-update': 'protect',
  'broken-releases': 'protect',
  failover: 'standby',
  backup: 'standby',
} as const

export type StepName = keyof typeof PREREQUISITES

const STEP_NAMES = Object.keys(PREREQUISITES) as StepName[]
/** The host outside the swarm on which the step `compose` runs. */
export const COMPOSE_HOST = 'single'
/** The hosts that join the swarm in the step `standby`. */
export const ADDED_HOSTS = ['m2', 'm3']

export interface Selection {
  readonly applications: readonly string[]
  readonly steps: readonly StepName[]
}

/** Parses the soak's arguments. Without an application or a step, all are selected. @throws for an unknown word */
export function parseSelection(words: readonly string[], applications: readonly string[]): Selection {
  const unknown = words.find((word) => ![...applications, ...STEP_NAMES].includes(word))
  if (unknown !== undefined)
    throw new Error(
      `"${unknown}" is no application (${applications.join(', ')}) and no step (${STEP_NAMES.join(', ')})`,
    )
  const namedOrAll = <T extends string>(all: readonly T[]): readonly T[] =>
    all.some((name) => words.includes(name)) ? all.filter((name) => words.includes(name)) : all
  return { applications: namedOrAll(applications), steps: namedOrAll(STEP_NAMES) }
}

/** Returns these steps and those that they need, in their order. */
export function withSetup(steps: readonly StepName[]): StepName[] {
  const all = new Set(steps)
  for (const step of all) all.add(PREREQUISITES[step] ?? step)
  return STEP_NAMES.filter((step) => all.has(step))
}

/** Returns the names of the hosts that these steps use. */
export const hostsFor = (steps: readonly StepName[]): string[] => [
  'm1',
  ...(steps.includes('standby') ? ADDED_HOSTS : []),
  ...(steps.includes('compose') ? [COMPOSE_HOST] : []),
]
