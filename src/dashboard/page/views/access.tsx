import type { VNode } from 'preact'
import { Icon } from '../components/icon.js'

/** Shown instead of everything else without a valid token. */
export const AccessPage = ({ reason }: { reason: 'no-token' | 'wrong-token' }): VNode => (
  <main class="access">
    <div class="card empty">
      <Icon name="lock" />
      <h1>{reason === 'no-token' ? 'This link has no token' : 'This token is not valid'}</h1>
      <p>
        Open the whole link that <code>shoal dashboard</code> printed, including the part after <code>#token=</code>.
        The token changes each time the command starts.
      </p>
    </div>
  </main>
)
