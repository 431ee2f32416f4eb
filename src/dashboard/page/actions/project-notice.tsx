import type { VNode } from 'preact'
import type { ServiceView } from '../../protocol.js'
import { Notice } from '../components/layout.js'

/** The warning of a dialog that changes the specification of a project's service. */
export const ProjectNotice = ({ service }: { service: ServiceView | undefined }): VNode | null =>
  service?.isOfProject ? (
    <Notice tone="warning">
      The next <code>shoal deploy</code> undoes this, unless you also change the project's files.
    </Notice>
  ) : null
