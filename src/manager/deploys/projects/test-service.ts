// The service of `shoal protect --test`. Production has it without replicas (docs/internals/rehearsals.md, "The test"). Pure.
import type { DeployRequest, ProjectManifest } from '#proto'
import { TEST_KEY } from '../../../common/rules/rehearse-setting.js'
import { isRunning, runsOnce } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { serviceNamed } from '../stacks/steps.js'
import { refusal } from './contract.js'
import { settingsIn } from './record.js'

/** Returns the name that a project's test has in the swarm, or "". */
export function testServiceOf(stack: string, manifest: ProjectManifest | null | undefined): string {
  const key = manifest ? String(settingsIn(manifest)[TEST_KEY] ?? '') : ''
  return key && (manifest!.services.find(({ name }) => name === key)?.service ?? `${stack}_${key}`)
}

/** @throws conflict if the test is a service that runs in production, which the deploy would stop */
export function checkTestService(view: ReadView, { stack, project }: DeployRequest): void {
  const name = testServiceOf(stack, project?.manifest)
  const service = serviceNamed(view, stack, name)
  if (service?.spec?.mode?.replicated?.replicas === 0 || !service || runsOnce(service.spec!)) return
  if (view.tasksOfService(service.id).some(isRunning))
    throw refusal(
      `${name} is running, and a test never runs in production: name another service with \`shoal protect --test\`, or run \`shoal service rm ${name}\``,
    )
}
