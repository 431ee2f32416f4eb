import { Repository } from '../../../src/worker/backups/repository.js'
import { useFastKey } from '../../support/fast-restic-key.js'

/** A repository in a directory, which gets such a key when it is created. */
export function fastRepository(...args: ConstructorParameters<typeof Repository>): Repository {
  const [, { url, password }] = args
  const repository = new Repository(...args)
  const init = repository.init.bind(repository)
  repository.init = () => init().then(() => useFastKey(url, password))
  return repository
}
