import type { Service } from '#proto'
import { versionNeededFor } from '../../common/features.js'
import { conflict, invalid, ShoalError } from '../../common/index.js'
import {
  SECRET_ENV,
  SECRET_ENV_LABEL,
  secretEnvironment,
  secretVariables,
  usesSecretEnv,
} from '../../common/secret-env.js'
import type { Feature } from '../feature/index.js'
import { badSpec, hasFeature, matchesConstraints, requireManagers, serviceConstraints } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** Secrets as environment variables: refuses a service, or a version of a secret, whose tasks the nodes would reject. */
export const secretEnv: Feature = {
  admission: {
    requireManagers(view, { service }) {
      if (hasLabel({ spec: service })) requireManagers(view, SECRET_ENV, `the label ${SECRET_ENV_LABEL}`)
    },
    validateService(tx, { old, next, isRollback }) {
      if (!isRollback && usesSecretEnv(next.spec?.annotations?.labels))
        throw badSpec(
          `label ${SECRET_ENV_LABEL} belongs to the containers: use --container-label, or labels instead of deploy.labels in a stack file`,
        )
      if (!hasLabel(next)) return
      // An older follower may have forwarded the request.
      requireManagers(tx, SECRET_ENV, `the label ${SECRET_ENV_LABEL}`)
      checkVariables(tx, next)
      // Later deploys must work after an older node has joined. The scheduler avoids it.
      if (!isRollback && !hasLabel(old)) requireNodes(tx, next)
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

const hasLabel = (service: Pick<Service, 'spec'> | null): boolean =>
  usesSecretEnv(service?.spec?.task?.container?.labels)

/** Only the node knows what a driver returns or a template expands to, so it checks again. */
function checkVariables(view: ReadView, { spec }: Service): void {
  const container = spec!.task!.container!
  const dataOf = (index: number): Uint8Array =>
    view.get('secret', container.secrets[index]!.secretId)?.spec?.data ?? new Uint8Array()
  secretEnvironment(secretVariables(container).map((variable) => ({ ...variable, data: dataOf(variable.index) })))
}

function requireNodes(view: ReadView, service: Service): void {
  const older = view
    .list('node')
    .filter((n) => n.description && !hasFeature(n, SECRET_ENV) && matchesConstraints(serviceConstraints(service), n))
    .map((n) => n.description?.hostname || n.id)
  if (older.length > 0)
    throw conflict(
      'nodesTooOld',
      `the label ${SECRET_ENV_LABEL} needs ${versionNeededFor(SECRET_ENV)} on the nodes that can run the service: upgrade ${older.join(', ')}, or add a constraint`,
    )
}
