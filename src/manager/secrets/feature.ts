import type { Service } from '#proto'
import { invalid, ShoalError } from '../../common/index.js'
import { SECRET_ENV_LABEL, secretEnvironment, secretVariables, usesSecretEnv } from '../../common/rules/secret-env.js'
import type { Feature } from '../feature/index.js'
import { badSpec } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Secrets as environment variables: refuses a service, or a version of a secret, whose tasks the nodes would reject. */
export const secretEnv: Feature = {
  admission: {
    validateService(tx, { next, isRollback }) {
      if (!isRollback && usesSecretEnv(next.spec?.annotations?.labels))
        throw badSpec(
          `label ${SECRET_ENV_LABEL} belongs to the containers: use --container-label, or labels instead of deploy.labels in a stack file`,
        )
      if (usesSecretEnv(next.spec?.task?.container?.labels)) checkVariables(tx, next)
    },
    validatePayload(view, kind, { id }) {
      if (kind !== 'secret') return
      // The index of a secret's users lacks the services that this transaction has updated.
      const users = view
        .list('service')
        .filter((s) => !s.pendingDelete && s.spec?.task?.container?.secrets.some((r) => r.secretId === id))
      for (const service of users)
        try {
          checkVariables(view, service)
        } catch (caught) {
          const { code, message } = ShoalError.from(caught)
          throw invalid(code, `service ${service.spec?.annotations?.name}: ${message}`)
        }
    },
  },
}

/** Only the node knows what a driver returns or a template expands to, so it checks again. */
function checkVariables(view: ReadView, { spec }: Service): void {
  const container = spec!.task!.container!
  const dataOf = (index: number): Uint8Array =>
    view.get('secret', container.secrets[index]!.secretId)?.spec?.data ?? new Uint8Array()
  secretEnvironment(secretVariables(container).map((variable) => ({ ...variable, data: dataOf(variable.index) })))
}
