import { StackEnvs } from '#proto'
import { remedy, step } from '../../../common/rules/remedy.js'
import { variableList } from '../../../common/rules/stack-env.js'
import type { Feature } from '../../feature/index.js'
import type { Problem, ProblemRule } from '../../problems/contract.js'
import { runningDeployment } from '../stacks/steps.js'
import { pendingNames } from './differences.js'
import { EnvControl } from './env-control.js'

/** Projects whose services do not have the stored variables. */
export const pendingEnvProblems: ProblemRule = (view) =>
  view.list('stackEnv').flatMap((env): Problem[] => {
    const names = runningDeployment(view, env.id) ? [] : pendingNames(view, env)
    if (names.length === 0) return []
    return [
      {
        kind: 'env_pending',
        subject: { type: 'stack', name: env.id },
        cause: `does not run with its stored variables, so a deploy is due for ${variableList(names)}`,
        ...remedy(step`run \`shoal deploy\` in the project's directory`),
      },
    ]
  })

/** The variables of `shoal env`. */
export const stackEnv: Feature<EnvControl> = {
  problems: [pendingEnvProblems],
  api: { service: StackEnvs, create: (modules) => new EnvControl(modules) },
}
