// Shows how to add a second agent while the cluster has only one member.

import { byId, setText } from './dom.js';
import { legible } from './text.js';

/**
 * Shows the join command while the agent is the only member. `self` is null until `/v1/self` has
 * been fetched.
 */
export function showAlone(members, self) {
  const isAlone = members.size === 1 && Boolean(self?.join_command);
  byId('alone').hidden = !isAlone;
  if (!isAlone) return;
  setText(byId('join-command'), legible(self.join_command));
  const isLocal = /^(127\.|\[::1\])/.test(self.listening.gossip);
  setText(byId('join-reach'), isLocal ? 'This agent only listens on this machine. To let agents on other machines join, restart it with --bind.' : '');
}
