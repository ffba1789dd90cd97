{claim}
{periodic_condition}
