import type { LogLine, Task } from '#proto'
import { outputRedactor } from '../../common/redact-output.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { ReadView } from '../store/index.js'

/**
 * Returns the function that replaces a task's values with their names in a line of its log, before a message quotes the
 * line. These are its variables, its secrets, and the stack's stored variables, which may be parts of those or of a config.
 */
export function taskLogRedactor(view: ReadView, task: Task): (line: LogLine) => LogLine {
  const { env = [], secrets = [] } = task.spec?.container ?? {}
  const stored = view.get('stackEnv', task.serviceAnnotations?.labels[STACK_LABEL] ?? '')?.variables ?? []
  const redact = outputRedactor({
    env: [...stored.map(({ name, value }) => `${name}=${value}`), ...env],
    secrets: secrets.map(({ secretId, secretName }) => ({
      name: secretName,
      value: Buffer.from(view.get('secret', secretId)?.spec?.data ?? []).toString(),
    })),
    commands: [],
  })
  return (line) => ({ ...line, data: Buffer.from(redact(Buffer.from(line.data).toString())) })
}
