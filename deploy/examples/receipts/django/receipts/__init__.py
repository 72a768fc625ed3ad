"""Receipts for Django. Add this package to INSTALLED_APPS, and create its migration."""
