"""What a run measured, in the forms that several commands show: outages, maxima, safety checks and artifacts."""
