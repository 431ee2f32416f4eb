import type { Annotations } from '#proto'
import { badSpec, NAME_LENGTH_MAX } from '../objects/index.js'

const DNS_NAME = /^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$/
const SECRET_NAME = /^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$/

/** Checks the name of a service, network or volume: it has to be a DNS label. @throws invalid `badSpec` */
export function checkName(annotations: Annotations | null): string {
  const name = annotations?.name ?? ''
  if (name === '') throw badSpec('meta: name must be provided')
  if (!DNS_NAME.test(name)) throw badSpec('name must be valid as a DNS name component', { name })
  if (name.length > NAME_LENGTH_MAX) throw badSpec(`name must be ${NAME_LENGTH_MAX} characters or fewer`, { name })
  return name
}

/** Checks the name of a secret or config: up to 64 characters, which may include dots. @throws invalid `badSpec` */
export function checkSecretName(annotations: Annotations | null): string {
  const name = annotations?.name ?? ''
  if (name === '') throw badSpec('name must be provided')
  if (name.length > 64 || !SECRET_NAME.test(name))
    throw badSpec(
      'invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]',
      { name },
    )
  return name
}
