// Draws docs/page.png, the picture in the README: five agents, of which one was killed.
// Run `npm run picture` after `cargo build --release`.

import { chromium } from '@playwright/test';
import { fileURLToPath } from 'node:url';

import { Cluster } from './cluster.js';
import config from './playwright.config.js';

const PICTURE = fileURLToPath(new URL('../docs/page.png', import.meta.url));
const HISTORY_MS = 60_000;

const cluster = await Cluster.five();
const browser = await chromium.launch(config.use.launchOptions);
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await page.goto(cluster.page);
  await page.getByRole('row', { name: 'e alive' }).waitFor();
  // The map needs a round-trip time for each member, and the charts need some history.
  await page.getByRole('option', { name: 'unknown' }).first().waitFor({ state: 'detached' });
  await page.waitForTimeout(HISTORY_MS);
  await cluster.kill('b');
  await page.getByRole('row', { name: 'b dead' }).click();
  await page.locator('#detail .hints').waitFor();
  await page.getByRole('img', { name: /^Alive: now 4/ }).waitFor();
  await page.screenshot({ path: PICTURE, animations: 'disabled' });
} finally {
  await browser.close();
  await cluster.end();
}
