// What a deploy knows about the checkout that it runs in.
import type { ManifestJson } from '../../common/api/project.js'
import { gitState } from './git.js'

/** The project's directory on this machine, and its commit if it has one. */
export interface LocalCheckout extends Partial<Pick<ManifestJson, 'GitCommit'>> {
  readonly directory: string
}

export const inspectCheckout = (directory: string): LocalCheckout => ({ directory, ...gitState(directory) })
