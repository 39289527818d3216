import { defineConfig } from '@playwright/test';

const isRoot = process.getuid?.() === 0;

export default defineConfig({
  testDir: '.',
  testMatch: '*.test.js',
  // Each test starts its own cluster. Most of its time is spent waiting for the agents.
  workers: 3,
  // Allows for the detection of a failure. With `--profile local` an unconfirmed suspicion runs for
  // 18 s, and longer if a busy agent has a bad health score.
  timeout: 120_000,
  expect: { timeout: 45_000 },
  reporter: [['list']],
  outputDir: 'test-results',
  use: {
    viewport: { width: 1440, height: 900 },
    launchOptions: {
      executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
      args: isRoot ? ['--no-sandbox'] : [],
    },
  },
});
